{{- if .Values.podDisruptionBudget.enabled }}
{{- $name := include "chainfire.name" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "chainfire.labels" . }}
{{- end }}
