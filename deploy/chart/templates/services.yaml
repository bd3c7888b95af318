{{- $name := include "chainfire.name" . -}}
{{- $service := .Values.service | default dict -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  {{- include "chainfire.metadata" (list . $service.headless) | nindent 2 }}
spec:
  # The names of single pods. Members must find each other before they are ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "chainfire.selector" . }}
  ports:
    - {name: client, port: 4601}
    - {name: peer, port: 4602}
    - {name: http, port: 4603}
    - {name: etcd, port: 2379}
    - {name: metrics, port: 4604}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-client
  {{- include "chainfire.metadata" (list . $service) | nindent 2 }}
spec:
  {{- include "chainfire.fields" (omit $service "annotations" "labels" "headless" "nodePorts" "externalTrafficPolicy") | nindent 2 }}
  {{- $isExternal := has $service.type (list "NodePort" "LoadBalancer") }}
  {{- with and $isExternal $service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  # Only ready pods receive connections.
  selector: {{ include "chainfire.selector" . }}
  ports:
    - {name: client, port: 4601{{ with and $isExternal ($service.nodePorts).client }}, nodePort: {{ int . }}{{ end }}}
    - {name: etcd, port: 2379{{ with and $isExternal ($service.nodePorts).etcd }}, nodePort: {{ int . }}{{ end }}}
