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
{{- /* The old data may leave the volume no space for the restore's temporary files. */}}
{{- $hasTmp := false }}
{{- range .Values.extraEnvVars }}{{ $hasTmp = or $hasTmp (eq .name "TMPDIR") }}{{ end }}
{{- $environment := $hasTmp | ternary (list . $archive) (list . $archive (dict "name" "TMPDIR" "value" "/tmp")) }}
{{- $needsTmp := include "chainfire.needsTmp" . }}
{{- $labels := mergeOverwrite (dict "app" (print $name "-restore") "app.kubernetes.io/component" "restore") (.Values.podLabels | default dict) -}}
metadata:
  {{- include "chainfire.metadata" (list . (dict "labels" $labels "annotations" .Values.podAnnotations)) | nindent 2 }}
spec:
  restartPolicy: Never
  {{- include "chainfire.pod" . | nindent 2 }}
  {{- with (.Values.affinity).nodeAffinity }}
  affinity:
    nodeAffinity: {{ toJson . }}
  {{- end }}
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
        {{- if .Values.image.tag | default "" | regexMatch `^v?0\.4\b` }}
        {{- /* That release lacks --generation. */}}
        {{- $bump := 500000000 }}
        {{- range until (int $restore.generation) }}{{ $bump = mul $bump 2 }}{{ end }}
        - --bump-revision={{ $bump }}
        {{- else if .Values.image.tag | default "" | regexMatch `^v?0\.[5-7]\b` }}
        {{- /* Later releases take the bump from the clock. */}}
        - --generation={{ int $restore.generation }}
        {{- else if and $restore.archive (include "chainfire.isUnsealed" .) }}
        - --allow-unsealed
        {{- end }}
        {{- end }}
        - --cluster-key=/keys/cluster-key.toml
      {{- include "chainfire.environment" $environment | nindent 6 }}
      volumeMounts:
        - {name: data, mountPath: /data}
        {{- if $claim }}
        - {name: backup, mountPath: /backup, readOnly: {{ not $restore.inspect }}}
        {{- end }}
        - {name: keys, mountPath: /keys, readOnly: true}
        {{- if $archive.caSecret }}
        - {name: archive-ca, mountPath: /archive-ca, readOnly: true}
        {{- end }}
        {{- if $needsTmp }}
        - {name: chainfire-tmp, mountPath: /tmp}
        {{- end }}
        {{- range $mount := .Values.extraVolumeMounts }}
        {{- /* The Job does not have all of the members' own volumes. */}}
        {{- if not (has .name (list "backup" "config" "tls" "archive-ca")) }}
        - {{ include "chainfire.json" $mount }}
        {{- end }}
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
    {{- if $needsTmp }}
    - {name: chainfire-tmp, emptyDir: {}}
    {{- end }}
    {{- include "chainfire.keysVolume" . | nindent 4 }}
    {{- include "chainfire.items" .Values.extraVolumes | nindent 4 }}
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
  {{- $labels := dict "app" (print (include "chainfire.name" .) "-restore") "app.kubernetes.io/component" "restore" }}
  {{- include "chainfire.metadata" (list . (dict "labels" $labels)) | nindent 2 }}
spec:
  backoffLimit: 0
  template: {{- include "chainfire.restorePod" . | nindent 4 }}
{{- end }}
