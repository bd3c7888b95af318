{{- $name := include "chainfire.name" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  {{- include "chainfire.metadata" (list . dict) | nindent 2 }}
data:
  node.toml: |
    {{- include "chainfire.settings" . | trim | nindent 4 }}
