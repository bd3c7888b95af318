{{- /*
Restores one member into a new data directory, so the old data stays. The other members find their new directories
empty, and join it.
*/}}
{{- define "chainfire.restorePod" -}}
{{- $name := include "chainfire.name" . }}
{{- $restore := .Values.restore }}
{{- $archive := and $restore.archive .Values.archive | default dict }}
{{- $claim := include "chainfire.sourceClaim" . }}
{{- $member := printf "%s-%d" $name (int $restore.member) }}
{{- /* Each bump exceeds the sum of all earlier ones, so no revision is reused, whichever backup is restored. */}}
{{- $bump := 500000000 }}
{{- range until (int $restore.generation) }}{{ $bump = mul $bump 2 }}{{ end -}}
metadata:
  labels: {{- merge (dict "app" (print $name "-restore")) (.Values.podLabels | default dict) | toYaml | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ quote $value }}
    {{- end }}
  {{- end }}
spec:
  restartPolicy: Never
  {{- include "chainfire.pod" . | nindent 2 }}
  containers:
    - name: restore
      {{- include "chainfire.container" . | nindent 6 }}
      args:
        - snapshot
        {{- if $restore.inspect }}
        - rehearse
        - /backup
        {{- else }}
        - restore
        {{- /* Kubernetes expands $(NAME) in arguments. */}}
        - {{ $restore.archive | default (print "/backup/" $restore.file) | replace "$" "$$" | quote }}
        {{- with $restore.toTime }}
        - --to-time={{ . }}
        {{- end }}
        {{- with $restore.toRevision }}
        - --to-revision={{ kindIs "string" . | ternary . (int64 .) }}
        {{- end }}
        - --data-dir={{ include "chainfire.dataDirectory" . }}
        - --new-cluster
        - --name={{ $member }}
        - --initial-cluster={{ $member }}={{ $member }}.{{ $name }}:4602
        - --bump-revision={{ $bump }}
        {{- end }}
        - --cluster-key=/keys/cluster-key.toml
      {{- with $archive }}
      {{- include "chainfire.environment" . | nindent 6 }}
      {{- end }}
      volumeMounts:
        - {name: data, mountPath: /data}
        {{- if $claim }}
        - {name: backup, mountPath: /backup, readOnly: {{ not $restore.inspect }}}
        {{- end }}
        - {name: keys, mountPath: /keys, readOnly: true}
        {{- if $archive.caSecret }}
        - {name: archive-ca, mountPath: /archive-ca, readOnly: true}
        {{- end }}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-{{ $member }}}
    {{- if $claim }}
    - name: backup
      persistentVolumeClaim: {claimName: {{ quote $claim }}}
    {{- end }}
    {{- if $archive.caSecret }}
    {{- include "chainfire.archiveCaVolume" $archive | nindent 4 }}
    {{- end }}
    {{- include "chainfire.keysVolume" . | nindent 4 }}
{{- end }}

{{- /* The template of a Job is immutable, so other values need another name. */}}
{{- define "chainfire.restoreJob" -}}
{{ include "chainfire.name" . }}-restore-{{ include "chainfire.restorePod" . | sha256sum | trunc 6 }}
{{- end }}

{{- if or .Values.restore.file .Values.restore.archive .Values.restore.inspect -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "chainfire.restoreJob" . }}
  labels: {app: {{ include "chainfire.name" . }}-restore}
spec:
  backoffLimit: 0
  template: {{- include "chainfire.restorePod" . | nindent 4 }}
{{- end }}
