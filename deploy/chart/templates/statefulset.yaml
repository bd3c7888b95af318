{{- $name := include "chainfire.name" . -}}
{{- $archive := .Values.archive | default dict -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  annotations:
    chainfire/restore-generation: {{ int .Values.restore.generation | quote }}
    {{- if or .Values.restore.file .Values.restore.archive }}
    chainfire/restore-job: {{ include "chainfire.restoreJob" . }}
    {{- end }}
spec:
  serviceName: {{ quote $name }}
  replicas: {{ include "chainfire.replicas" . }}
  # A new cluster is bootstrapped when all initial members run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ include "chainfire.labels" . }}
  template:
    metadata:
      labels: {{- merge (dict "app" $name) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- $annotations := dict "checksum/settings" (include "chainfire.settings" . | sha256sum) }}
      {{- if not .Values.serviceMonitor.enabled }}
      {{- $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "4604") }}
      {{- end }}
      annotations:
        {{- range $key, $value := mergeOverwrite $annotations (.Values.podAnnotations | default dict) }}
        {{ quote $key }}: {{ quote $value }}
        {{- end }}
    spec:
      # On SIGTERM a node transfers leadership and finishes its requests.
      terminationGracePeriodSeconds: 60
      {{- include "chainfire.pod" . | nindent 6 }}
      {{- if ne .Values.spread.nodes "none" }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread.nodes "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ include "chainfire.labels" . }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ include "chainfire.labels" . }}
          {{- end }}
      {{- end }}
      {{- if ne .Values.spread.zones "none" }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{ include "chainfire.labels" . }}
      {{- end }}
      containers:
        - name: chainfire
          {{- include "chainfire.container" . | nindent 10 }}
          args:
            - serve
            - --config=/config/node.toml
            - --name=$(POD)
            - --data-dir={{ include "chainfire.dataDirectory" . }}
            - --cluster-key=/keys/cluster-key.toml
            - --initial-cluster={{ include "chainfire.initialCluster" . }}
            # Every pod that may ever hold data. No pod bootstraps while one of these has any.
            - --join={{ include "chainfire.join" . }}
            - --listen-client=0.0.0.0:4601
            - --listen-peer=0.0.0.0:4602
            - --listen-http=0.0.0.0:4603
            - --listen-etcd=0.0.0.0:2379
            - --listen-metrics=0.0.0.0:4604
            - --advertise-client=$(POD).{{ $name }}:4601
            - --advertise-peer=$(POD).{{ $name }}:4602
            - --advertise-http=$(POD).{{ $name }}:4603
            - --advertise-etcd=$(POD).{{ $name }}:2379
          {{- include "chainfire.environment" $archive | nindent 10 }}
          ports:
            - {name: client, containerPort: 4601}
            - {name: peer, containerPort: 4602}
            - {name: http, containerPort: 4603}
            - {name: etcd, containerPort: 2379}
            - {name: metrics, containerPort: 4604}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.backup.enabled }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            - {name: config, mountPath: /config, readOnly: true}
            - {name: keys, mountPath: /keys, readOnly: true}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- if $archive.caSecret }}
            - {name: archive-ca, mountPath: /archive-ca, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ quote $name }}}
        {{- include "chainfire.keysVolume" . | nindent 8 }}
        - name: tls
          secret: {secretName: {{ include "chainfire.tlsSecret" . | quote }}, defaultMode: 0440}
        {{- if $archive.caSecret }}
        {{- include "chainfire.archiveCaVolume" $archive | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "chainfire.claim" .Values.storage | nindent 8 }}
    {{- if .Values.backup.enabled }}
    - metadata:
        name: backup
      spec: {{- include "chainfire.claim" .Values.backup | nindent 8 }}
    {{- end }}
