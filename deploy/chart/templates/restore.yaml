{{- /*
Restores one member into a new data directory, so the old data stays. The other members find their new directories
empty, and join it.
*/}}
{{- define "chainfire.restorePod" -}}
{{- $name := include "chainfire.name" . }}
{{- $restore := .Values.restore }}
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
        - {{ print "/backup/" $restore.file | replace "$" "$$" | quote }}
        - --data-dir={{ include "chainfire.dataDirectory" . }}
        - --new-cluster
        - --name={{ $member }}
        - --initial-cluster={{ $member }}={{ $member }}.{{ $name }}:4602
        - --bump-revision={{ $bump }}
        {{- end }}
        - --cluster-key=/keys/cluster-key.toml
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: backup, mountPath: /backup, readOnly: {{ not $restore.inspect }}}
        - {name: keys, mountPath: /keys, readOnly: true}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-{{ $member }}}
    - name: backup
      persistentVolumeClaim: {claimName: {{ include "chainfire.sourceClaim" . | quote }}}
    {{- include "chainfire.keysVolume" . | nindent 4 }}
{{- end }}

{{- /* The template of a Job is immutable, so other values need another name. */}}
{{- define "chainfire.restoreJob" -}}
{{ include "chainfire.name" . }}-restore-{{ include "chainfire.restorePod" . | sha256sum | trunc 6 }}
{{- end }}

{{- if or .Values.restore.file .Values.restore.inspect -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "chainfire.restoreJob" . }}
  labels: {app: {{ include "chainfire.name" . }}-restore}
spec:
  backoffLimit: 0
  template: {{- include "chainfire.restorePod" . | nindent 4 }}
{{- end }}
