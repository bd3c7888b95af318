{{- if .Values.podDisruptionBudget.enabled }}
{{- $name := include "chainfire.name" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
  {{- include "chainfire.metadata" (list . dict) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "chainfire.selector" . }}
{{- end }}
