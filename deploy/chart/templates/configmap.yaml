{{- $name := include "chainfire.name" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
data:
  node.toml: |
    {{- include "chainfire.settings" . | trim | nindent 4 }}
