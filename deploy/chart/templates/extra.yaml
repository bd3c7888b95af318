{{- range .Values.extraDeploy }}
---
{{ include "chainfire.json" . }}
{{- end }}
