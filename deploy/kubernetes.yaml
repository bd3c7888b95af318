# Three members with TLS and hourly backups. docs/operations/kubernetes.md shows how to create the
# secrets chainfire-keys and chainfire-tls, and how to scale and restore.
#
# Generated from deploy/chart by: deploy/render-manifest >deploy/kubernetes.yaml
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "chainfire"
  labels:
    app: chainfire
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: chainfire
    app.kubernetes.io/name: chainfire
    app.kubernetes.io/version: 0.8.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: "chainfire"}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: "chainfire"
  labels:
    app: chainfire
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: chainfire
    app.kubernetes.io/name: chainfire
    app.kubernetes.io/version: 0.8.0
data:
  node.toml: |
    [backup]
    directory = "/backup"
    every_seconds = 3600
    keep = 3
    seal = false
    [storage]
    quota_bytes = 8589934592
    [tls.client]
    certificate = "/tls/tls.crt"
    key = "/tls/tls.key"
    [tls.http]
    certificate = "/tls/tls.crt"
    key = "/tls/tls.key"
    [tls.peer]
    ca = "/tls/ca.crt"
    certificate = "/tls/tls.crt"
    key = "/tls/tls.key"
---
apiVersion: v1
kind: Service
metadata:
  name: "chainfire"
  labels:
    app: chainfire
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: chainfire
    app.kubernetes.io/name: chainfire
    app.kubernetes.io/version: 0.8.0
spec:
  # The names of single pods. Members must find each other before they are ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: "chainfire"}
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
  name: chainfire-client
  labels:
    app: chainfire
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: chainfire
    app.kubernetes.io/name: chainfire
    app.kubernetes.io/version: 0.8.0
spec:
  # Only ready pods receive connections.
  selector: {app: "chainfire"}
  ports:
    - {name: client, port: 4601}
    - {name: etcd, port: 2379}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "chainfire"
  labels:
    app: chainfire
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: chainfire
    app.kubernetes.io/name: chainfire
    app.kubernetes.io/version: 0.8.0
  annotations:
    "chainfire/restore-generation": "0"
spec:
  serviceName: "chainfire"
  replicas: 3
  # A new cluster is bootstrapped when all initial members run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: "chainfire"}
  template:
    metadata:
      labels:
        app: chainfire
        app.kubernetes.io/component: database
        app.kubernetes.io/instance: chainfire
        app.kubernetes.io/name: chainfire
        app.kubernetes.io/version: 0.8.0
      annotations:
        "checksum/settings": "d7a5d7cd6cb6a5144d2030ee4440bdf8176d51e34d4d2eb39aeca2cad89f9a9c"
        "prometheus.io/port": "4604"
        "prometheus.io/scrape": "true"
    spec:
      # On SIGTERM a node transfers leadership and finishes its requests.
      terminationGracePeriodSeconds: 60
      # Kubernetes would set CHAINFIRE_* variables for the services.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: "chainfire"}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: "chainfire"}
      containers:
        - name: chainfire
          image: "chainfire:0.8.0"
          imagePullPolicy: IfNotPresent
          resources:
            requests:
              cpu: 250m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args:
            - serve
            - --config=/config/node.toml
            - --name=$(POD)
            - --data-dir=/data/node
            - --cluster-key=/keys/cluster-key.toml
            - --initial-cluster=chainfire-0=chainfire-0.chainfire:4602,chainfire-1=chainfire-1.chainfire:4602,chainfire-2=chainfire-2.chainfire:4602
            # Every pod that may ever hold data. No pod bootstraps while one of these has any.
            - --join=chainfire-0.chainfire:4601,chainfire-1.chainfire:4601,chainfire-2.chainfire:4601,chainfire-3.chainfire:4601,chainfire-4.chainfire:4601
            - --listen-client=0.0.0.0:4601
            - --listen-peer=0.0.0.0:4602
            - --listen-http=0.0.0.0:4603
            - --listen-etcd=0.0.0.0:2379
            - --listen-metrics=0.0.0.0:4604
            - --advertise-client=$(POD).chainfire:4601
            - --advertise-peer=$(POD).chainfire:4602
            - --advertise-http=$(POD).chainfire:4603
            - --advertise-etcd=$(POD).chainfire:2379
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {"name":"CHAINFIRE_DATA_LINK","value":"/tmp/chainfire-data"}
          ports:
            - {name: client, containerPort: 4601}
            - {name: peer, containerPort: 4602}
            - {name: http, containerPort: 4603}
            - {name: etcd, containerPort: 2379}
            - {name: metrics, containerPort: 4604}
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            failureThreshold: 3
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            failureThreshold: 3
            timeoutSeconds: 5
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            failureThreshold: 60
            timeoutSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: backup, mountPath: /backup}
            - {name: config, mountPath: /config, readOnly: true}
            - {name: keys, mountPath: /keys, readOnly: true}
            - {name: tls, mountPath: /tls, readOnly: true}
            # For commands that run in the pod, such as a rehearsal of the archive.
            - {name: chainfire-tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: "chainfire"}
        - name: keys
          secret: {secretName: "chainfire-keys", defaultMode: 0440}
        - name: tls
          secret: {secretName: "chainfire-tls", defaultMode: 0440}
        - {name: chainfire-tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 28Gi}
    - metadata:
        name: backup
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 32Gi}
