{{- $account := .Values.serviceAccount | default dict }}
{{- if $account.create -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "chainfire.serviceAccount" . | quote }}
  {{- include "chainfire.metadata" (list . $account) | nindent 2 }}
automountServiceAccountToken: {{ $account.automountServiceAccountToken | default false }}
{{- end }}
