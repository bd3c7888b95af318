{{/* What a pod needs to reach the bucket. */}}

{{/* The container's env and envFrom. Takes the root, .Values.archive, and any further variables. */}}
{{- define "chainfire.environment" -}}
{{- $values := (first .).Values }}
{{- $archive := index . 1 -}}
env:
  - name: POD
    valueFrom:
      fieldRef: {fieldPath: metadata.name}
  {{- with $archive.endpoint }}
  - {name: AWS_ENDPOINT_URL, value: {{ quote . }}}
  {{- end }}
  {{- with $archive.region }}
  - {name: AWS_REGION, value: {{ quote . }}}
  {{- end }}
  {{- if $archive.caSecret }}
  - {name: AWS_CA_BUNDLE, value: /archive-ca/ca.crt}
  {{- end }}
  {{- range slice . 2 }}
  - {{ toJson . }}
  {{- end }}
  {{- include "chainfire.items" $values.extraEnvVars | nindent 2 }}
{{- if or $archive.credentialsSecret $values.extraEnvVarsCM $values.extraEnvVarsSecret }}
envFrom:
  {{- with $values.extraEnvVarsCM }}
  - configMapRef: {name: {{ quote . }}}
  {{- end }}
  {{- range list $archive.credentialsSecret $values.extraEnvVarsSecret | compact }}
  - secretRef: {name: {{ quote . }}}
  {{- end }}
{{- end }}
{{- end }}

{{/* Only the certificate: the secret of a CA may also hold its private key. */}}
{{- define "chainfire.archiveCaVolume" -}}
- name: archive-ca
  secret: {secretName: {{ quote .caSecret }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}

{{/* Not empty if the values turn the archive's seal off. */}}
{{- define "chainfire.isUnsealed" -}}
{{- if eq (toString ((.Values.settings).backup).archive_seal) "false" }}true{{ end }}
{{- end }}
