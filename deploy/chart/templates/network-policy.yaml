{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
{{- $name := include "chainfire.name" . }}
{{- $limitsEgress := not (dig "allowExternalEgress" true $policy) -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote $name }}
  {{- include "chainfire.metadata" (list . dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ include "chainfire.selector" . }}
  policyTypes: [Ingress{{ if $limitsEgress }}, Egress{{ end }}]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ include "chainfire.selector" . }}
    - ports: [{port: 4604}]
    - ports: [{port: 4601}, {port: 4603}, {port: 2379}]
      {{- if not (dig "allowExternal" true $policy) }}
      from:
        - podSelector:
            matchLabels: { {{- $name }}-client: "true"}
        {{- with $policy.ingressNSMatchLabels }}
        - namespaceSelector:
            matchLabels: {{ toJson . }}
          podSelector:
            matchLabels: {{ $policy.ingressNSPodMatchLabels | default dict | toJson }}
        {{- end }}
      {{- end }}
    {{- include "chainfire.items" $policy.extraIngress | nindent 4 }}
  {{- if $limitsEgress }}
  egress:
    - to:
        - podSelector:
            matchLabels: {{ include "chainfire.selector" . }}
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    {{- include "chainfire.items" $policy.extraEgress | nindent 4 }}
  {{- end }}
{{- end }}
