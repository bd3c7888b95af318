{{- define "chainfire.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* Also the selector, which is immutable. */}}
{{- define "chainfire.labels" -}}
{app: {{ include "chainfire.name" . | quote }}}
{{- end }}

{{- define "chainfire.tlsSecret" -}}
{{ .Values.tls.secret | default (print (include "chainfire.name" .) "-tls") }}
{{- end }}

{{/* Empty unless a Job reads from a claim. */}}
{{- define "chainfire.sourceClaim" -}}
{{- if or .Values.restore.file .Values.restore.inspect (.Values.restore.archive | default "" | hasPrefix "file:") -}}
{{ .Values.restore.claim | default (printf "backup-%s-%d" (include "chainfire.name" .) (int .Values.restore.member)) }}
{{- end }}
{{- end }}

{{/* Prometheus's job label, unique to the release. */}}
{{- define "chainfire.job" -}}
{{ .Release.Namespace }}/{{ include "chainfire.name" . }}
{{- end }}

{{- define "chainfire.dataDirectory" -}}
/data/node{{ with int .Values.restore.generation }}-{{ . }}{{ end }}
{{- end }}

{{- define "chainfire.replicas" -}}
{{ if or .Values.restore.file .Values.restore.archive .Values.restore.inspect }}0{{ else }}{{ int .Values.replicas }}{{ end }}
{{- end }}

{{/*
Independent of the size from three members up, so that scaling restarts no pod. After a restore it lists no pod:
if the restored data is missing, the pods wait and do not bootstrap an empty cluster. That address is never used.
*/}}
{{- define "chainfire.initialCluster" -}}
{{- $name := include "chainfire.name" . }}
{{- if int .Values.restore.generation -}}
restored=restored.invalid:4602
{{- else }}
{{- range until (eq (int .Values.replicas) 1 | ternary 1 3) }}
{{- if . }},{{ end }}{{ $name }}-{{ . }}={{ $name }}-{{ . }}.{{ $name }}:4602
{{- end }}
{{- end }}
{{- end }}

{{- define "chainfire.join" -}}
{{- $name := include "chainfire.name" . }}
{{- range until (int .Values.maxReplicas) }}
{{- if . }},{{ end }}{{ $name }}-{{ . }}.{{ $name }}:4601
{{- end }}
{{- end }}

{{/* The fields that the pods of members and of the restore Job share. */}}
{{- define "chainfire.pod" -}}
# Kubernetes would set CHAINFIRE_* variables for the services.
enableServiceLinks: false
automountServiceAccountToken: false
{{- with .Values.podSecurityContext }}
securityContext: {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "priorityClassName" "serviceAccountName" "tolerations" }}
{{- if $value }}
{{ dict $field $value | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{- define "chainfire.container" -}}
{{- with .Values.image -}}
image: "{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}{{ with .digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
{{- with .Values.resources }}
resources: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "chainfire.keysVolume" -}}
{{- $secret := .Values.clusterKeySecret | default (print (include "chainfire.name" .) "-keys") -}}
- name: keys
  secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
{{- end }}

{{- define "chainfire.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ .size }}}
{{- end }}
