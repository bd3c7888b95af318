# docs/operations/kubernetes.md shows how to install, scale, upgrade and restore.

# The name of the StatefulSet, NAME below. Defaults to the release name. Fixed after installation.
fullnameOverride: ""
# The label app.kubernetes.io/name. Defaults to the chart's name.
nameOverride: ""
# Added to every object and pod, but not to claims.
commonLabels: {}
commonAnnotations: {}

# imageRegistry, imagePullSecrets and defaultStorageClass, which a parent chart can set.
global: {}

image:
  # global.imageRegistry overrides it. Neither applies to a repository that begins with a host.
  registry: ""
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

# In storage and backup, an upgrade keeps the installed size and class if they are not set. `helm template` cannot
# read them, so there the sizes default to 28Gi and 32Gi, and a global storage class does not apply.
storage:
  # The size of the state at which writes are refused, in Mi, Gi or Ti. Defaults to 8Gi. The limit is never more than
  # about 30 % of the volume.
  quota: ""
  # Defaults to four times the quota if that is set, and otherwise to 4Gi, which holds a state of about 1 GiB.
  size: ""
  # Defaults to the cluster's default storage class.
  className: ""

# Each member writes backups to a second volume.
backup:
  enabled: true
  everySeconds: 3600
  keep: 3
  # Encrypt the files with the cluster key.
  seal: false
  # It must hold keep + 1 copies of the state. Defaults to the size of the data volume.
  size: ""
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

# The account of the members and the restore Job, such as one with a web identity for the archive.
serviceAccount:
  create: false
  # Defaults to NAME if the account is created.
  name: ""
  annotations: {}
  labels: {}
# The same as serviceAccount.name.
serviceAccountName: ""
automountServiceAccountToken: false

# The service NAME-client. It also takes clusterIP, externalIPs, externalTrafficPolicy, loadBalancerClass,
# loadBalancerIP, loadBalancerSourceRanges, sessionAffinity and sessionAffinityConfig.
service:
  # ClusterIP, which is the default, NodePort or LoadBalancer. Add any outside name to the certificate.
  type: ""
  # {client: PORT, etcd: PORT}, for the ports 4601 and 2379.
  nodePorts: {}
  annotations: {}
  labels: {}
  headless:
    annotations: {}

# Only members can reach the peer port. The metrics port stays open.
networkPolicy:
  enabled: false
  # If false, clients need the label NAME-client: "true", or must match the next two values.
  allowExternal: true
  ingressNSMatchLabels: {}
  ingressNSPodMatchLabels: {}
  extraIngress: []
  # If false, members reach only each other, DNS and extraEgress, which must then allow the archive's bucket.
  allowExternalEgress: true
  extraEgress: []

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
runtimeClassName: ""
schedulerName: ""
hostAliases: []
# A podAntiAffinity replaces spread.nodes.
affinity: {}
# Replaces spread.zones.
topologySpreadConstraints: []
updateStrategy: {}
terminationGracePeriodSeconds: 60

# Each takes enabled, initialDelaySeconds, periodSeconds, timeoutSeconds, successThreshold and failureThreshold.
# The timeout is 5 s, and a start may take 60 periods of 10 s.
startupProbe: {}
livenessProbe: {}
readinessProbe: {}

# For the members and the restore Job. No value is evaluated as a template.
extraEnvVars: []
# The names of a ConfigMap and a secret with more variables.
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
extraVolumes: []
# A mount at /tmp replaces the emptyDir for the temporary files of a restore or a rehearsal.
extraVolumeMounts: []
# For the members only.
initContainers: []
sidecars: []
# More objects to install.
extraDeploy: []

podLabels: {}
podAnnotations: {}
# Merged into a context with a read-only root, no privilege escalation and no capabilities.
containerSecurityContext: {}
# In both contexts, `enabled: false` leaves the choice to the platform, as OpenShift requires.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
