{{- define "chainfire.quotaBytes" -}}
{{- $units := dict "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $quota := .Values.storage.quota | default "8Gi" }}
{{- mul (regexFind "[0-9]+" $quota) (trunc -2 $quota | get $units) }}
{{- end }}

{{/* The scalars of a map as TOML. toToml would write the integers of a values file as floats. */}}
{{- define "chainfire.scalars" -}}
{{- range $key, $value := . }}
{{- if not (kindIs "map" $value) }}
{{ $key }} = {{ include "chainfire.json" $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* node.toml */}}
{{- define "chainfire.settings" -}}
{{- $own := dict "storage" (dict "quota_bytes" (include "chainfire.quotaBytes" . | int64)) }}
{{- with .Values.backup }}
{{- if .enabled }}
{{- $_ := set $own "backup" (dict "directory" "/backup" "every_seconds" .everySeconds "keep" .keep "seal" .seal) }}
{{- end }}
{{- end }}
{{- with .Values.archive }}
{{- if .url }}
{{- $backup := $own.backup | default dict }}
{{- $_ := set $backup "archive" .url }}
{{- $_ := set $backup "archive_keep_s" .keep }}
{{- $_ := set $own "backup" $backup }}
{{- end }}
{{- end }}
{{- range list "client" "peer" "http" }}
{{- $files := dict "certificate" "/tls/tls.crt" "key" "/tls/tls.key" }}
{{- if or (eq . "peer") $.Values.tls.requireClientCertificates }}
{{- $_ := set $files "ca" "/tls/ca.crt" }}
{{- end }}
{{- $_ := set $own (print "tls." .) $files }}
{{- end }}
{{- $settings := mergeOverwrite (.Values.settings | default dict | deepCopy) $own }}
{{- include "chainfire.scalars" $settings }}
{{- range $section, $values := $settings }}
{{- if kindIs "map" $values }}
[{{ $section }}]
{{- include "chainfire.scalars" $values }}
{{- end }}
{{- end }}
{{- end }}
