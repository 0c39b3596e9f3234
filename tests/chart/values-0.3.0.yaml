# The values of the chart of version 0.3.0, with their defaults.
replicas: 3
image:
  repository: thalweg
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
fullnameOverride: ""
labels: {}
config:
  auth: required
logLevel: ""
env: []
accessKey:
  secretName: ""
oidc:
  serviceAccounts: false
  clientSecretName: ""
  authoritySecretName: ""
sealing:
  secretName: ""
  enabled: true
encryption:
  secretName: ""
  allowRemoval: false
metricsToken:
  secretName: ""
  enabled: true
persistence:
  size: 20Gi
  storageClass: ""
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 2Gi
terminationGracePeriodSeconds: 90
upgradeCheck:
  enabled: true
service:
  type: ClusterIP
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  nodePort: null
  preferSameZone: true
ingress:
  host: ""
  className: ""
  annotations: {}
  tlsSecretName: ""
external:
  domain: ""
  innerKafkaPort: 9092
  type: LoadBalancer
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
tls:
  enabled: true
  secretName: ""
  issuerRef: {}
  hosts: []
  nodes: required
  clients: optional
apply:
  definitions: null
  secretName: ""
  env: []
  prune: false
  confirmPlan: ""
  allowLoss: false
converge:
  rolloutTimeout: 1h
  onRollback: true
backup:
  schedule: ""
  to: ""
  secretName: ""
  claimName: ""
backupSchedule:
  to: ""
  every: 30s
  keep: 24h
  connection: ""
standby:
  follow: ""
  connection: ""
  sourceCluster: ""
sql:
  workers: 0
  memory: 512MiB
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1536Mi}
networkPolicy:
  enabled: true
  clients: []
admissionPolicy:
  enabled: false
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
alerts:
  enabled: false
  labels: {}
  page: docs/operations.md
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
runAsUser: 65532
serviceAccount:
  name: ""
  create: false
  annotations: {}
volumes: []
volumeMounts: []
merge:
  statefulSet: {}
  container: {}
  configMap: {}
  definitions: {}
  secrets: {}
  service: {}
  nodesService: {}
  podServices: {}
  ingress: {}
  networkPolicy: {}
  disruptionBudget: {}
  serviceAccount: {}
  certificate: {}
  jobs: {}
  backup: {}
  sqlWorkers: {}
  admissionPolicy: {}
  admissionPolicyBinding: {}
  serviceMonitor: {}
  alerts: {}
  dashboard: {}
