{{- /* Renders nothing. Checks what values.schema.json cannot express or explain. */}}
{{- $name := include "chainfire.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $restore := .Values.restore }}
{{- $generation := int $restore.generation }}
{{- $restoring := or $restore.file $restore.archive }}
{{- $source := empty $restore.archive | ternary "restore.file" "restore.archive" }}
{{- $claim := include "chainfire.sourceClaim" . }}

{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,46}[a-z0-9])?$" $name) }}
  {{- fail (printf "invalid name %q: set fullnameOverride to at most 48 lowercase letters, digits and hyphens, starting with a letter" $name) }}
{{- end }}
{{- if eq $replicas 2 }}
  {{- fail "replicas is 2, which tolerates no failure; use 1, or 3 and more" }}
{{- end }}
{{- if gt $replicas (int .Values.maxReplicas) }}
  {{- fail "replicas exceeds maxReplicas; raise maxReplicas first, and add the new pods' names to your certificate" }}
{{- end }}
{{- if eq (.Values.storage.quota | default "") "1Mi" }}
  {{- fail "storage.quota must be at least 2Mi" }}
{{- end }}
{{- range $value, $labels := pick .Values "podLabels" "commonLabels" }}
  {{- if hasKey ($labels | default dict) "app" }}
    {{- fail (printf "%s.app is the selector of the StatefulSet; use another label" $value) }}
  {{- end }}
{{- end }}
{{- $equivalents := dict
  "replicaCount" "replicas" "persistence" "storage.size and storage.className" "pdb" "podDisruptionBudget"
  "podAntiAffinityPreset" "spread.nodes" "metrics" "serviceMonitor and prometheusRule" "auth" "clusterKeySecret and tls"
  "disasterRecovery" "backup or archive" "startFromSnapshot" "restore" }}
{{- range $other, $own := $equivalents }}
  {{- if hasKey $.Values $other }}
    {{- fail (printf "this chart has no value %s; use %s" $other $own) }}
  {{- end }}
{{- end }}
{{- range .Values.extraEnvVars }}
  {{- if eq .name "POD" }}
    {{- fail "the variable POD is the member's name; remove it from extraEnvVars" }}
  {{- end }}
{{- end }}
{{- if and .Values.prometheusRule.enabled (not .Values.serviceMonitor.enabled) }}
  {{- fail "prometheusRule.enabled requires serviceMonitor.enabled, which sets the job label that the rules select" }}
{{- end }}
{{- with .Values.tls.certManager }}
  {{- if and (or .issuerRef .extraDnsNames) (not .enabled) }}
    {{- fail "issuerRef and extraDnsNames require tls.certManager.enabled" }}
  {{- end }}
{{- end }}

{{- $managed := dict
  "auth.cluster_key" "clusterKeySecret" "storage.quota_bytes" "storage.quota" "backup.directory" "backup.enabled"
  "backup.every_seconds" "backup.everySeconds" "backup.keep" "backup.keep" "backup.seal" "backup.seal"
  "backup.archive" "archive.url" "backup.archive_keep_s" "archive.keep" }}
{{- range $section, $values := .Values.settings }}
  {{- if regexMatch "^(name|data_dir|initial_cluster|join|bootstrap_from|learner|(listen|advertise)_.*)$" $section }}
    {{- fail (printf "settings.%s is managed by the chart; remove it" $section) }}
  {{- else if kindIs "map" $values }}
    {{- range $key, $_ := $values }}
      {{- with get $managed (print $section "." $key) }}
        {{- fail (printf "settings.%s.%s is managed by the chart; use the value %s" $section $key .) }}
      {{- end }}
    {{- end }}
  {{- else if has $section (list "backup" "storage" "tls") }}
    {{- fail (printf "settings.%s must be a map" $section) }}
  {{- end }}
{{- end }}

{{- if and $claim (not (or $restore.claim .Values.backup.enabled)) }}
  {{- fail "backup.enabled is false; set restore.claim to the claim that has the backup" }}
{{- end }}
{{- $archive := .Values.archive | default dict }}
{{- $credentials := or $archive.credentialsSecret (include "chainfire.serviceAccount" .) .Values.extraEnvVars .Values.extraEnvVarsCM .Values.extraEnvVarsSecret }}
{{- if and (or $archive.url (and $restore.archive (not $claim))) (not $credentials) }}
  {{- fail "the archive needs credentials; set archive.credentialsSecret or serviceAccount" }}
{{- end }}
{{- if and (or $restore.toTime $restore.toRevision) (not $restore.archive) }}
  {{- fail "restore.toTime and restore.toRevision require restore.archive; clear them with it" }}
{{- else if and $restore.toTime $restore.toRevision }}
  {{- fail "set either restore.toTime or restore.toRevision, not both" }}
{{- end }}
{{- with $restore.toTime }}
  {{- /* The Job has another time zone than the operator, and starts at an unknown time. */}}
  {{- if not (regexMatch `^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$` .) }}
    {{- fail "restore.toTime needs a date, seconds and a zone, such as 2026-03-01T13:58:30Z or 2026-03-01T14:58:30+01:00" }}
  {{- end }}
  {{- /* Refuse a date that does not exist before the members are stopped. */}}
  {{- $_ := mustToDate "2006-01-02T15:04:05Z07:00" . }}
{{- end }}
{{- if $restoring }}
  {{- if $restore.inspect }}
    {{- fail (printf "set either %s or restore.inspect, not both" $source) }}
  {{- else if and $restore.file $restore.archive }}
    {{- fail "set either restore.file or restore.archive, not both" }}
  {{- else if not $generation }}
    {{- fail (printf "%s requires restore.generation: 1 for the first restore, 2 for the next" $source) }}
  {{- else if and $restore.file (or (isAbs $restore.file) (has ".." (splitList "/" $restore.file))) }}
    {{- fail "restore.file must be relative to the root of the source claim; omit /backup/" }}
  {{- else if ge (int $restore.member) $replicas }}
    {{- fail "restore.member must be less than replicas" }}
  {{- end }}
{{- end }}

{{- /* Checks against the running cluster. `helm template` and `helm rollback` skip them. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $current := dig "metadata" "annotations" "chainfire/restore-generation" "0" . | int }}
  {{- $before := int .spec.replicas }}
  {{- $after := include "chainfire.replicas" $ | int }}
  {{- if and $after (ne $generation $current) }}
    {{- fail (printf "the cluster has restore.generation=%d, not %d; keep that value, or change it together with restore.file, restore.archive or replicas=0" $current $generation) }}
  {{- else if and $restoring $before (le $generation $current) }}
    {{- fail (printf "to restore again, raise restore.generation above %d; otherwise clear %s" $current $source) }}
  {{- else if and $after (not $before) .status.replicas }}
    {{- fail "members are still stopping; try again when their pods are gone" }}
  {{- else if and $after (le (mul 2 $after) $before) }}
    {{- fail (printf "scaling from %d to %d replicas would lose quorum; remove a minority at a time, or restore a backup at the new size" $before $after) }}
  {{- end }}
  {{- if and $claim (not (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim)) }}
    {{- fail (printf "the claim %s does not exist; check restore.claim and restore.member" $claim) }}
  {{- end }}
  {{- $job := dig "metadata" "annotations" "chainfire/restore-job" "" . }}
  {{- if and $after $job (not $before) }}
    {{- with lookup "batch/v1" "Job" $.Release.Namespace $job }}
      {{- if not .status.succeeded }}
        {{- fail (printf "the restore has not succeeded; see kubectl logs job/%s" $job) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
