# Nodes of the cluster. Shards have three replicas, so three nodes keep serving when one is gone.
replicas: 3

image:
  # Built with `make dist` or packaging/Dockerfile; there is no public image.
  repository: thalweg
  # Default: the chart's appVersion.
  tag: ""
  # sha256:...; wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The name of all objects, 40 characters at most. Default: the release's name, with -thalweg. It cannot change later, because
# the volumes are found by it.
fullnameOverride: ""
# Labels of all objects, pods included.
labels: {}

# Settings of `thalweg server`, as docs/reference/settings.md lists them, for example
#   auth: required
#   console: full
#   kafka: false
#   node_dead_after: 10min
# The chart itself sets the addresses, seeds, ids and the data directory.
config:
  # Clients need an access key. With `off`, every pod that reaches the nodes can read and write all streams.
  auth: required

# What the nodes log: error, warn, info, debug, or filters such as "info,thalweg_raft=debug". Default: info.
logLevel: ""
# More environment variables of the nodes, as in a pod. Settings belong into `config`.
env: []

accessKey:
  # A secret with the cluster's first access key, which may do everything: `credentials` is a file of AWS credentials.
  # Default: NAME-access-key, which the installation makes and later upgrades keep.
  secretName: ""

sealing:
  # A secret whose `keys` seal the cluster's secrets on the nodes' volumes: one key a line, the newest last.
  # Default: NAME-sealing-key, which a new installation makes and upgrades keep.
  secretName: ""
  # With false, the secrets on the volumes are not encrypted. A cluster that has been sealed cannot go back to that.
  enabled: true

metricsToken:
  # A secret whose `token` Prometheus has to send to read the metrics. The service monitor does that by itself.
  # Default: NAME-metrics-token, which a new installation makes and upgrades keep.
  secretName: ""
  # With false, every pod that reaches the nodes can read the metrics.
  enabled: true

persistence:
  # Of each node's volume. Growing it later: see docs/operating/kubernetes.md.
  size: 20Gi
  # Default: the cluster's default storage class.
  storageClass: ""

# A node's caches and queues follow its memory limit. Give it at least 256Mi, and 2Mi for each of its replicas:
# with less, it may be killed under load.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 2Gi

# How long a node may take to stop: it hands over its leaders and answers open requests first.
terminationGracePeriodSeconds: 90

# Before an upgrade, a job makes sure that all nodes run and all shards have their replicas, because an upgrade restarts nodes.
upgradeCheck:
  # With false, an upgrade starts all the same, for example one that brings a node back. Upgrades with `--reuse-values` keep
  # this, so set it to true afterwards.
  enabled: true

service:
  # The one address that clients of the Kinesis API need. Clients of the gRPC API need those of the pods too.
  type: ClusterIP
  annotations: {}
  # Of a load balancer: who makes it, and from which addresses it takes clients, for example ["10.0.0.0/8"].
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # The port on each machine with the types NodePort and LoadBalancer. Default: Kubernetes chooses one.
  nodePort: null

ingress:
  # The host name at which an ingress controller serves the Kinesis API. Empty: no ingress.
  host: ""
  className: ""
  # With `tls.clients` other than optional, the controller has to be told to use HTTPS.
  annotations: {}
  # A secret with the certificate for that host.
  tlsSecretName: ""

external:
  # Lets gRPC clients outside of the cluster in: each pod gets a service of its own, and the name POD.DOMAIN, at which
  # all clients then connect to it. Your DNS, for example external-dns, has to lead these names to the services.
  domain: ""
  type: LoadBalancer
  annotations: {}
  # As for `service`.
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

tls:
  enabled: true
  # A secret with tls.crt, tls.key and ca.crt, as cert-manager writes it, for the names in docs/operating/kubernetes.md.
  # Default: NAME-tls, which the installation makes and upgrades renew. Nodes read changed files by themselves.
  secretName: ""
  # An issuer of cert-manager, for example {name: streams, kind: ClusterIssuer}, which then makes the certificate and renews
  # it. It has to be a private authority: nodes trust every certificate of it that contains the name thalweg-node.
  issuerRef: {}
  # More host names and IP addresses at which clients reach the nodes, for a certificate that the chart or the issuer makes.
  hosts: []
  # How nodes reach each other: "required" with TLS only, "optional" while a running cluster is moved to TLS.
  nodes: required
  # Which clients port 4567 serves: "optional" all, "required" those with TLS, "certificate" those with a certificate
  # of the same authority.
  clients: optional

apply:
  # Streams, queues, triggers and the rest, as `thalweg export` prints them: as YAML, or with
  # --set-file apply.definitions=FILE. A job applies them after each installation and upgrade.
  definitions: null
  # A secret with the variables that they name.
  secretName: ""
  # Delete all that they lack, also streams with their records. It needs `allowLoss`.
  prune: false
  # Allow steps that delete records or positions, such as a shorter retention.
  allowLoss: false

backup:
  # When to make a backup of all streams, for example "0 3 * * *". Empty: never.
  schedule: ""
  # Where to, for example s3://my-bucket/thalweg, or a folder below /backups with `claimName`.
  to: ""
  # A secret with the variables for that storage, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secretName: ""
  # A volume claim, mounted at /backups.
  claimName: ""

# Backups that the nodes make by themselves, often enough for a standby. See docs/operating/standby.md.
backupSchedule:
  # Where to, for example s3://backups/site-a. Empty: the chart leaves the cluster's schedule as it is.
  to: ""
  every: 30s
  # How far back they are kept. A shorter time than before needs `apply.allowLoss`.
  keep: 24h
  # The connection with the address and the key, from `apply.definitions`. Empty: the one named `default`.
  connection: ""

standby:
  # The `backupSchedule.to` of the other site. This cluster loads its backups until `thalweg standby open`.
  follow: ""
  connection: ""
  # The id of the other cluster, if several have backups there.
  sourceCluster: ""

sql:
  # Pods that compute scheduled queries (`thalweg sql worker`), with the cluster's first access key.
  workers: 0
  # For sorting, grouping and joining in each of them. Keep it at half of the limit or below.
  memory: 512MiB
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1536Mi}

networkPolicy:
  # Only the cluster's own nodes reach the peer port, which gives full control.
  enabled: true
  # Who reaches the port for clients, 4567, as peers of a network policy, for example
  #   - podSelector: {matchLabels: {streams: "yes"}}
  #   - ipBlock: {cidr: 10.0.0.0/8}
  # Default: everybody.
  clients: []

admissionPolicy:
  # Refuses `kubectl scale` and autoscalers when they would stop nodes, because only `helm upgrade` drains them first.
  # Needs Kubernetes 1.30 and the right to create cluster-wide objects.
  enabled: false

serviceMonitor:
  # Needs the Prometheus operator.
  enabled: false
  interval: 30s
  labels: {}

alerts:
  # Rules for the Prometheus operator. They need the service monitor.
  enabled: false
  labels: {}
  # Where readers of an alert find docs/operations.md, which says what to do.
  page: docs/operations.md

dashboard:
  # For Grafana's sidecar, which finds it by this label. It needs the service monitor.
  enabled: false
  labels:
    grafana_dashboard: "1"

podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Default: pods prefer machines without another pod of this cluster.
affinity: {}
priorityClassName: ""

# The user and group of all pods. With `assigned`, the platform chooses them, as OpenShift demands.
runAsUser: 65532

# Of nodes and backups, for example for access to a cloud's storage. Default: that of the namespace.
# Deliveries use its role if config.outgoing_token_file names its token: see docs/operating/kubernetes.md.
serviceAccount:
  name: ""
  # Makes it, by default under the name of the other objects.
  create: false
  annotations: {}

# More volumes of the nodes' pods, and where they are mounted.
volumes: []
volumeMounts: []

# For everything else: what to change in each object, by the fields of Kubernetes. A list replaces the chart's, and null
# removes a field. For example
#   statefulSet: {spec: {template: {spec: {runtimeClassName: gvisor}}}}
merge:
  statefulSet: {}
  # The container of a node.
  container: {}
  configMap: {}
  # The ConfigMap with `apply.definitions`.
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
  # Those before installations and upgrades.
  jobs: {}
  backup: {}
  sqlWorkers: {}
  admissionPolicy: {}
  admissionPolicyBinding: {}
  serviceMonitor: {}
  alerts: {}
  dashboard: {}
