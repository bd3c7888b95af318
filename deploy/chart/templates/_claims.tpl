{{/*
The spec of a claim. Takes the root and "data" or "backup". A StatefulSet's claims are immutable, so a size or class
that is not set comes from the installed release, whatever the defaults were then. Where the cluster cannot be read,
as under `helm template`, the release may be one of 0.4, so that chart's defaults apply.
*/}}
{{- define "chainfire.claim" -}}
{{- $root := first . }}
{{- $volume := last . }}
{{- $name := include "chainfire.name" $root }}
{{- $storage := $root.Values.storage }}
{{- $values := eq $volume "data" | ternary $storage $root.Values.backup }}
{{- $global := $root.Values.global | default dict }}
{{- $class := $global.storageClass | default $global.defaultStorageClass }}
{{- $gibibytes := 4 }}
{{- if $storage.quota }}
  {{- $gibibytes = div (include "chainfire.quotaBytes" $root | mul 4 | add 1073741823) 1073741824 }}
{{- end }}
{{- $size := $storage.size | default (printf "%dGi" $gibibytes) }}
{{- if not (lookup "apps/v1" "StatefulSet" $root.Release.Namespace "") }}
  {{- $size = eq $volume "data" | ternary "28Gi" "32Gi" }}
  {{- $class = "" }}
{{- end }}
{{- with lookup "v1" "PersistentVolumeClaim" $root.Release.Namespace (printf "%s-%s-0" $volume $name) }}
  {{- $size = .spec.resources.requests.storage }}
{{- end }}
{{- range lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name | dig "spec" "volumeClaimTemplates" list }}
  {{- if eq .metadata.name $volume }}
    {{- $size = .spec.resources.requests.storage }}
    {{- $class = .spec.storageClassName }}
  {{- end }}
{{- end -}}
accessModes: [ReadWriteOnce]
{{- with $values.className | default $class }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ $values.size | default $size }}}
{{- end }}
