{{- $name := include "chainfire.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  labels: {{ include "chainfire.labels" . }}
spec:
  # The names of single pods. Members must find each other before they are ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "chainfire.labels" . }}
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
  labels: {{ include "chainfire.labels" . }}
spec:
  # Only ready pods receive connections.
  selector: {{ include "chainfire.labels" . }}
  ports:
    - {name: client, port: 4601}
    - {name: etcd, port: 2379}
