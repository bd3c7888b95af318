{{- $name := include "chainfire.name" . }}
{{- $options := .Values.tls.certManager }}
{{- if $options.enabled -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote $name }}
  {{- include "chainfire.metadata" (list . dict) | nindent 2 }}
spec:
  secretName: {{ include "chainfire.tlsSecret" . | quote }}
  issuerRef: {{ $options.issuerRef | default (dict "name" (print $name "-ca")) | toJson }}
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  # No common name: etcd's API would take it for a user.
  subject:
    organizations: [{{ quote $name }}]
  dnsNames:
    {{- $hosts := list (print $name "-client") }}
    {{- range until (int .Values.maxReplicas) }}
    {{- $hosts = append $hosts (printf "%s-%d.%s" $name . $name) }}
    {{- end }}
    {{- range $hosts }}
    - {{ . }}
    - {{ . }}.{{ $.Release.Namespace }}
    - {{ . }}.{{ $.Release.Namespace }}.svc
    - {{ . }}.{{ $.Release.Namespace }}.svc.{{ $options.clusterDomain }}
    {{- end }}
    # For kubectl port-forward.
    - localhost
    {{- range $options.extraDnsNames }}
    - {{ quote . }}
    {{- end }}
{{- if not $options.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  {{- include "chainfire.metadata" (list . dict) | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  {{- include "chainfire.metadata" (list . dict) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }} CA
  secretName: {{ $name }}-ca
  issuerRef: {name: {{ $name }}-self-signed}
  duration: 87600h0m0s
  # With a new private key, members would reject each other's certificates during a renewal.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  {{- include "chainfire.metadata" (list . dict) | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
{{- end }}
