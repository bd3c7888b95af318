# docs/operations/kubernetes.md shows how to install, scale, upgrade and restore.

# The name of the StatefulSet, NAME below. Defaults to the release name. Fixed after installation.
fullnameOverride: ""

image:
  repository: chainfire
  # Defaults to the chart's appVersion.
  tag: ""
  # sha256:..., to pin the image.
  digest: ""
  pullPolicy: IfNotPresent
# A list of {name: SECRET}.
imagePullSecrets: []

# The number of members: 1, or 3 and more. 0 stops the cluster and keeps its data.
replicas: 3
# The number of pods that --join and the certificate list. Changing it restarts the pods.
maxReplicas: 5

# The secret with cluster-key.toml from `chainfire keygen`. Defaults to NAME-keys.
clusterKeySecret: ""

storage:
  # The size of the state at which writes are refused, in Mi, Gi or Ti.
  quota: 8Gi
  # Three times the quota, plus 4Gi. A smaller volume lowers the limit.
  size: 28Gi
  # Defaults to the cluster's default storage class.
  className: ""

# Each member writes backups to a second volume.
backup:
  enabled: true
  everySeconds: 3600
  keep: 3
  # Encrypt the files with the cluster key.
  seal: false
  # The quota times (keep + 1).
  size: 32Gi
  className: ""

# Continuous backup to object storage. A restore from an archive also connects with these values.
archive:
  # s3://BUCKET/PREFIX. Enables the archive.
  url: ""
  # How far back it stays restorable, in s, m, h or d. 0 deletes nothing.
  keep: 7d
  # The secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or other AWS_* variables.
  credentialsSecret: ""
  # The URL of an S3 server other than AWS.
  endpoint: ""
  # Defaults to us-east-1.
  region: ""
  # The secret with ca.crt of a private CA, which replaces the image's CAs.
  caSecret: ""

# An existing service account for the members and the restore Job, such as one with a web identity for the archive.
serviceAccountName: ""

restore:
  # Selects the data directory: /data/node for 0, otherwise /data/node-GENERATION.
  # Raise it for each restore, and keep the value afterwards.
  generation: 0
  # While this is set, all members are stopped, and a Job restores this file of the source claim.
  file: ""
  # The same for an archive: s3://BUCKET/PREFIX, or file:///backup/DIRECTORY for a copy on the source claim.
  archive: ""
  # The point of that archive: a time with a zone, such as 2026-03-01T13:58:30Z, or a revision. Defaults to its end.
  toTime: ""
  toRevision: ""
  # While this is true, all members are stopped, and a Job verifies and logs the newest backup.
  inspect: false
  # The ordinal of the pod whose data volume receives the backup.
  member: 0
  # The source claim. Defaults to that pod's backup claim.
  claim: ""

tls:
  # The secret with tls.crt, tls.key and ca.crt. Defaults to NAME-tls.
  secret: ""
  # Clients need a certificate signed by ca.crt.
  requireClientCertificates: false
  # Let cert-manager write and renew that secret.
  certManager:
    enabled: false
    # {name, kind, group} of an issuer that provides ca.crt. Defaults to a new CA, valid for ten years.
    issuerRef: {}
    extraDnsNames: []
    clusterDomain: cluster.local

# Other settings of docs/settings.md, such as {log: debug, history: {keep_s: 24h}}.
settings: {}

# Allows the eviction of one member at a time.
podDisruptionBudget:
  enabled: true

# Each is required, preferred or none.
spread:
  # One member per node.
  nodes: preferred
  # An equal number of members per zone.
  zones: preferred

# Both need the Prometheus Operator. Set the labels that your Prometheus selects.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

resources:
  requests: {cpu: 250m, memory: 256Mi}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
