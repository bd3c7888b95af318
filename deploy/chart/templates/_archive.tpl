{{/* What a pod needs to reach the bucket. Each takes .Values.archive. */}}

{{/* The container's env and envFrom. */}}
{{- define "chainfire.environment" -}}
env:
  - name: POD
    valueFrom:
      fieldRef: {fieldPath: metadata.name}
  {{- with .endpoint }}
  - {name: AWS_ENDPOINT_URL, value: {{ quote . }}}
  {{- end }}
  {{- with .region }}
  - {name: AWS_REGION, value: {{ quote . }}}
  {{- end }}
  {{- if .caSecret }}
  - {name: AWS_CA_BUNDLE, value: /archive-ca/ca.crt}
  {{- end }}
{{- with .credentialsSecret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
{{- end }}

{{/* Only the certificate: the secret of a CA may also hold its private key. */}}
{{- define "chainfire.archiveCaVolume" -}}
- name: archive-ca
  secret: {secretName: {{ quote .caSecret }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
