# What a platform team adds to every chart.
global:
  imageRegistry: mirror.test/team
  imagePullSecrets: [mirror]
  defaultStorageClass: fast
commonLabels: {team: "1.10"}
commonAnnotations: {owner: "a: {{ b }} #c"}
serviceAccount: {create: true, annotations: {role: archive}}
service: {type: NodePort, nodePorts: {etcd: "32379"}, externalTrafficPolicy: Local, annotations: {internal: "true"}}
networkPolicy: {enabled: true, allowExternal: false, allowExternalEgress: false, ingressNSMatchLabels: {team: a}}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: NotIn, values: [node0]}]
readinessProbe: {timeoutSeconds: 9}
livenessProbe: {enabled: false}
extraEnvVars:
  - {name: NO_PROXY, value: "*"}
extraVolumes:
  - {name: extra, emptyDir: {}}
extraVolumeMounts:
  - {name: extra, mountPath: /extra}
