{{- /* At the first install no member has run, so the claim that the restore Job writes to does not exist. */}}
{{- $restore := .Values.restore }}
{{- $claim := printf "data-%s-%d" (include "chainfire.name" .) (int $restore.member) }}
{{- $isFromOutside := or $restore.archive (and $restore.claim (or $restore.file $restore.inspect)) }}
{{- if and $isFromOutside (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim)) -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  labels: {{ include "chainfire.selector" . }}
  # The next upgrade no longer renders the claim, and must not delete it.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec: {{- include "chainfire.claim" (list . "data") | nindent 2 }}
{{- end }}
