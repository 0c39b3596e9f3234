# The number of nodes. Each shard has three replicas, so a three-node cluster keeps serving when one node is down.
replicas: 3

image:
  # Built with `make dist` or packaging/Dockerfile; there is no public image.
  repository: thalweg
  # Default: the chart's appVersion.
  tag: ""
  # An image digest (sha256:...), which takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The base name of all Kubernetes objects, at most 40 characters. The comments below call it NAME. You cannot change it
# later, because the volume claims are named after it. Default: the release name followed by -thalweg.
fullnameOverride: ""
# Labels to add to all objects, including pods. Where a selector of the chart uses the same label, the chart's value wins.
labels: {}

# Settings for `thalweg server`, which are listed in docs/reference/settings.md. For example:
#   auth: required
#   console: full
#   kafka: false
#   kafka_auto_create_topics: true
#   node_dead_after: 10min
# The chart itself sets the addresses, seeds, ids and the data directory.
config:
  # Clients need an access key. With `off`, every pod that reaches the nodes can read and write all streams.
  auth: required

# The log level: error, warn, info, debug, or a filter such as "info,thalweg_raft=debug". Default: info.
logLevel: ""
# Additional environment variables for the nodes, in the format of a pod spec. Put Thalweg settings in `config` instead.
env: []

accessKey:
  # A Secret with the cluster's first access key, which has full access. Its `credentials` entry is an AWS credentials
  # file. If you change that entry, the nodes adopt the new key and retire the old one, without a restart.
  # Default: NAME-access-key, which is generated at installation and kept across upgrades.
  secretName: ""

# Logins without stored secrets. Define the roles that tokens may assume under `apply.definitions`. Other issuers and the
# console's single sign-on are settings under `config`: oidc_issuers, console_sso_issuer and console_sso_client_id.
oidc:
  # Accept the tokens of this Kubernetes cluster's service accounts, for roles with `issuer: kubernetes`.
  serviceAccounts: false
  # A Secret whose `secret` entry is the client secret for single sign-on.
  clientSecretName: ""
  # A Secret whose `ca.crt` entry is the CA of an issuer with a private certificate.
  authoritySecretName: ""

sealing:
  # A Secret whose `keys` entry contains the sealing keys, one per line with the newest last. They encrypt the cluster's
  # secrets on the nodes' volumes.
  # Default: NAME-sealing-key, which is generated for a new installation and kept across upgrades.
  secretName: ""
  # If false, the secrets on the volumes are not encrypted. You cannot disable sealing once a cluster uses it.
  enabled: true

# Encryption of records. See docs/operating/encryption.md.
encryption:
  # A Secret whose `keys` entry is the key file, with lines of `NAME KEY`. If you change that entry, the nodes load it
  # without a restart. The chart never generates these keys, because records are lost if their key is lost.
  # To start encrypting, also run `thalweg admin encryption enable`, or add `encryption` to `apply.definitions`.
  secretName: ""
  # Allow an upgrade that removes the key file from the nodes. Streams that still need a key become unavailable.
  allowRemoval: false

metricsToken:
  # A Secret with a bearer token in its `token` entry. Prometheus must send this token to read the metrics. The
  # ServiceMonitor sends it automatically.
  # Default: NAME-metrics-token, which is generated for a new installation and kept across upgrades.
  secretName: ""
  # If false, any pod that can reach the nodes can read the metrics.
  enabled: true

persistence:
  # The size of each node's volume. To grow the volumes later, see docs/operating/kubernetes.md.
  size: 20Gi
  # Default: the cluster's default storage class.
  storageClass: ""

# A node sizes its caches and queues from its memory limit. Allow at least 256Mi, plus 2Mi per shard replica on the
# node. With less memory, the node may be killed under load.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 2Gi

# How long a node may take to shut down. It first transfers leadership of its shards and completes in-flight requests.
terminationGracePeriodSeconds: 90
# How much longer a pod may keep running while a quorum depends on it, for example because another node's disk is stalled.
stopDelayMaxSeconds: 3600

# An upgrade restarts the nodes, so a job first checks that all nodes are running and all shards are fully replicated.
upgradeCheck:
  # Set to false to skip the check, for example for an upgrade that repairs a failed node. `--reuse-values` preserves
  # this value, so set it back to true afterwards.
  enabled: true

service:
  # The type of the Service for clients. Kinesis API clients need only this Service. gRPC clients must also be able to
  # reach the individual pods.
  type: ClusterIP
  annotations: {}
  # For the type LoadBalancer: the load balancer class, and the allowed client address ranges, such as ["10.0.0.0/8"].
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # The node port for the types NodePort and LoadBalancer. Default: Kubernetes chooses one.
  nodePort: null
  # From Kubernetes 1.31 on, connect clients to a ready pod in their own zone, if there is one. Turn this off if most
  # clients run in one zone and overload its pods.
  preferSameZone: true

ingress:
  # The host name at which an ingress controller serves the Kinesis API. Empty: no ingress.
  host: ""
  className: ""
  # Unless `tls.clients` is optional, add the annotation that makes your ingress controller connect with HTTPS.
  annotations: {}
  # A Secret with the certificate for that host.
  tlsSecretName: ""

external:
  # Set a domain to expose the nodes to gRPC and Kafka clients outside Kubernetes. Each pod gets its own Service, and
  # clients connect to it as POD.DOMAIN. Your DNS (for example external-dns) must resolve these names to the Services.
  domain: ""
  # If `domain` is set, Kafka clients inside Kubernetes connect to this port, which advertises the pods' internal names.
  # Set it to 0 to disable the port. You must do so if your image is too old to have the setting `kafka_inner_address`.
  innerKafkaPort: 9092
  type: LoadBalancer
  annotations: {}
  # These have the same meaning as under `service`.
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

tls:
  enabled: true
  # A Secret with tls.crt, tls.key and ca.crt, in the format that cert-manager writes. The certificate must cover the
  # names listed in docs/operating/kubernetes.md.
  # Default: NAME-tls, which is generated at installation and renewed by upgrades. Nodes reload changed files.
  secretName: ""
  # A cert-manager issuer that issues and renews the certificate, for example {name: streams, kind: ClusterIssuer}. It
  # must be a private CA, because nodes trust any certificate that this CA issues for the name thalweg-node.
  issuerRef: {}
  # Additional host names and IP addresses to include in a certificate that the chart or the issuer generates.
  hosts: []
  # TLS between nodes: "required", or "optional" while you migrate a running cluster to TLS.
  nodes: required
  # TLS for clients on port 4567: "optional" also accepts plaintext, "required" accepts only TLS, and "certificate" also
  # requires a client certificate from the same CA.
  clients: optional

apply:
  # Definitions of streams, access keys, roles and other resources, in the format of `thalweg export`. Write them here as
  # YAML, or use --set-file apply.definitions=FILE. A job applies them after each installation, upgrade and rollback.
  definitions: null
  # A Secret with the environment variables that the definitions refer to.
  secretName: ""
  # More such variables, in the format of a pod spec. Use them to read each access key from its application's Secret:
  #   - {name: SHOP_SECRET, valueFrom: {secretKeyRef: {name: shop, key: AWS_SECRET_ACCESS_KEY}}}
  env: []
  # Delete everything that is not in the definitions, including streams and their records. Requires `confirmPlan` or
  # `allowLoss`.
  prune: false
  # Confirm one plan that deletes records or reader positions, such as a shorter retention. Without a confirmation, the
  # job fails, and its log shows the plan and the value to set here.
  confirmPlan: ""
  # Confirm every such plan, in this upgrade and in all later ones that keep this value.
  allowLoss: false

# How the chart makes the cluster match `apply`, `backupSchedule` and `standby`.
converge:
  # How long the jobs wait until all nodes have restarted with the new values. With 0s, they do not wait.
  rolloutTimeout: 1h
  # Also restore earlier values after a rollback, except for changes that delete data. With `helm template` and Argo CD,
  # this adds the Deployment NAME-converge. Set it to false if your image is older than 0.2.0.
  onRollback: true

backup:
  # The cron schedule for backing up all streams, for example "0 3 * * *". Empty: disabled.
  schedule: ""
  # The backup location, for example s3://my-bucket/thalweg, or a directory under /backups if `claimName` is set.
  to: ""
  # A Secret with environment variables for that storage, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secretName: ""
  # A volume claim, mounted at /backups.
  claimName: ""

# Scheduled backups that the nodes run themselves, frequently enough to feed a standby. See docs/operating/standby.md.
backupSchedule:
  # The backup location, for example s3://backups/site-a. Empty: the chart does not change the cluster's schedule.
  to: ""
  every: 30s
  # How long backups are kept. Reducing this time requires `apply.confirmPlan` or `apply.allowLoss`.
  keep: 24h
  # The name of the connection that provides the storage's address and credentials. Define it in `apply.definitions`.
  # Empty: the connection named `default`.
  connection: ""

standby:
  # To make this cluster a standby, set this to the `backupSchedule.to` of the source cluster. The standby keeps loading
  # the source's backups until you run `thalweg standby promote`.
  follow: ""
  connection: ""
  # The ID of the source cluster, if several clusters write backups to that location.
  sourceCluster: ""

sql:
  # The number of pods that run scheduled queries (`thalweg sql worker`). They use the cluster's first access key.
  workers: 0
  # The memory that each worker may use for sorting, grouping and joining. Use at most half of its memory limit.
  memory: 512MiB
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1536Mi}

networkPolicy:
  # Allow only the cluster's own nodes to reach the peer port, which gives full control of the cluster.
  enabled: true
  # The NetworkPolicy peers that may reach the client port, 4567. For example:
  #   - podSelector: {matchLabels: {streams: "yes"}}
  #   - ipBlock: {cidr: 10.0.0.0/8}
  # Default: no restriction.
  clients: []

admissionPolicy:
  # Prevent `kubectl scale` and autoscalers from scaling down, because only `helm upgrade` drains nodes first.
  # Requires Kubernetes 1.30 or later, and permission to create cluster-scoped objects.
  enabled: false

serviceMonitor:
  # Needs the Prometheus operator.
  enabled: false
  interval: 30s
  labels: {}

alerts:
  # Create alert rules for the Prometheus operator. Requires `serviceMonitor.enabled`.
  enabled: false
  labels: {}
  # The URL of docs/operations.md, which each alert links to as its runbook.
  page: docs/operations.md

dashboard:
  # Create a dashboard, which Grafana's sidecar discovers by the labels below. Requires `serviceMonitor.enabled`.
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

# The user and group ID of all pods. Set to `assigned` to let the platform choose them, which OpenShift requires.
runAsUser: 65532

# The service account for nodes and backup jobs, for example to access cloud storage. Default: the namespace's default.
# To let deliveries use the service account's cloud role, set config.outgoing_token_file to the path of its token.
# See docs/operating/kubernetes.md.
serviceAccount:
  name: ""
  # Create the service account. Its name defaults to NAME.
  create: false
  annotations: {}

# Additional volumes and volume mounts for the nodes' pods.
volumes: []
volumeMounts: []

# Kubernetes fields to merge into each generated object, for anything that the values above do not cover. A list
# replaces the chart's list, and null removes a field. For example:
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
  # The jobs that run as hooks. `spec.template` also applies to the Deployment NAME-converge.
  jobs: {}
  backup: {}
  sqlWorkers: {}
  admissionPolicy: {}
  admissionPolicyBinding: {}
  serviceMonitor: {}
  alerts: {}
  dashboard: {}
