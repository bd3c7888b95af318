{{- define "chainfire.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* A selector is immutable, so it has none of the standard labels. */}}
{{- define "chainfire.selector" -}}
{app: {{ include "chainfire.name" . | quote }}}
{{- end }}

{{/* Any value on one line. JSON leaves U+0085 unescaped, and YAML reads it as a line break. */}}
{{- define "chainfire.json" -}}
{{ toJson . | replace "\u0085" "\\u0085" }}
{{- end }}

{{/* The items of a list. */}}
{{- define "chainfire.items" -}}
{{- range . }}
- {{ include "chainfire.json" . }}
{{- end }}
{{- end }}

{{/* The fields of a map that are not empty. */}}
{{- define "chainfire.fields" -}}
{{- range $field, $value := . }}
{{- if $value }}
{{ $field }}: {{ include "chainfire.json" $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the root, and a map with the object's own labels and annotations. */}}
{{- define "chainfire.metadata" -}}
{{- $root := first . }}
{{- $own := last . | default dict }}
{{- $values := $root.Values }}
{{- $labels := dict
  "app" (include "chainfire.name" $root)
  "app.kubernetes.io/name" ($values.nameOverride | default $root.Chart.Name)
  "app.kubernetes.io/instance" $root.Release.Name
  "app.kubernetes.io/component" "database"
  "app.kubernetes.io/version" ($values.image.tag | default $root.Chart.AppVersion | trunc 63 | trimAll "-_.")
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_.") -}}
labels: {{- mergeOverwrite $labels ($values.commonLabels | default dict) ($own.labels | default dict) | toYaml | nindent 2 }}
{{- with mergeOverwrite dict ($values.commonAnnotations | default dict) ($own.annotations | default dict) }}
annotations:
  {{- range $key, $value := . }}
  {{ quote $key }}: {{ quote $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Empty for the namespace's default account. */}}
{{- define "chainfire.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $account.name | default .Values.serviceAccountName | default (empty $account.create | ternary "" (include "chainfire.name" .)) }}
{{- end }}

{{/* Takes a securityContext, which `enabled: false` omits. */}}
{{- define "chainfire.securityContext" -}}
{{- if and . (dig "enabled" true .) -}}
securityContext: {{- omit . "enabled" | toYaml | nindent 2 }}
{{- end }}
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
automountServiceAccountToken: {{ .Values.automountServiceAccountToken | default false }}
{{ include "chainfire.securityContext" .Values.podSecurityContext }}
{{- $secrets := list }}
{{- range list (.Values.global).imagePullSecrets .Values.image.pullSecrets .Values.imagePullSecrets }}
  {{- range . }}
    {{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) }}
  {{- end }}
{{- end }}
{{- include "chainfire.fields" (dict "imagePullSecrets" (uniq $secrets) "serviceAccountName" (include "chainfire.serviceAccount" .)) }}
{{- include "chainfire.fields" (pick .Values "hostAliases" "nodeSelector" "priorityClassName" "runtimeClassName" "schedulerName" "tolerations") }}
{{- end }}

{{- define "chainfire.container" -}}
{{- with .Values.image }}
{{- $registry := ($.Values.global).imageRegistry | default .registry | default "" | trimSuffix "/" }}
{{- $hasHost := regexMatch "^([^/]*[.:][^/]*|localhost)/" .repository }}
{{- $prefix := or $hasHost (empty $registry) | ternary "" (print $registry "/") -}}
image: "{{ $prefix }}{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}{{ with .digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
{{- with .Values.resources }}
resources: {{- toYaml . | nindent 2 }}
{{- end }}
{{- $context := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
{{ include "chainfire.securityContext" (mergeOverwrite $context (.Values.containerSecurityContext | default dict)) }}
{{- end }}

{{/* Is empty if extraVolumeMounts has a mount at /tmp. */}}
{{- define "chainfire.needsTmp" -}}
{{- $needsTmp := true }}
{{- range .Values.extraVolumeMounts }}
{{- $needsTmp = and $needsTmp (ne (clean .mountPath) "/tmp") }}
{{- end }}
{{- if $needsTmp }}true{{ end }}
{{- end }}

{{- define "chainfire.keysVolume" -}}
{{- $secret := .Values.clusterKeySecret | default (print (include "chainfire.name" .) "-keys") -}}
- name: keys
  secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
{{- end }}
