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

# Settings of `thalweg server`, as docs/settings.md lists them, for example
#   auth: required
#   node_dead_after: 10min
# The chart itself sets the addresses, seeds, ids and the data directory.
config:
  # Clients need an access key. With `off`, every pod that reaches the nodes can read and write all streams.
  auth: required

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
  # Of each node's volume. Growing it later: see docs/kubernetes.md.
  size: 20Gi
  # Default: the cluster's default storage class.
  storageClass: ""

# A node's caches and queues follow its memory limit. Give it at least 256Mi: with less, it may be killed under load.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 2Gi

# How long a node may take to stop: it hands over its leaders and answers open requests first.
terminationGracePeriodSeconds: 90

service:
  # The one address that clients of the Kinesis API need. Clients of the gRPC API need those of the pods too.
  type: ClusterIP
  annotations: {}

external:
  # Lets gRPC clients outside of the cluster in: each pod gets a service of its own, and the name POD.DOMAIN, at which
  # all clients then connect to it. Your DNS, for example external-dns, has to lead these names to the services.
  domain: ""
  type: LoadBalancer
  annotations: {}

tls:
  enabled: true
  # A secret with tls.crt, tls.key and ca.crt, as cert-manager writes it, for the names in docs/kubernetes.md.
  # Default: NAME-tls, which the installation makes and each upgrade renews. Nodes read changed files by themselves.
  secretName: ""
  # More host names and IP addresses at which clients reach the nodes, for the certificate that the chart makes.
  hosts: []
  # How nodes reach each other: "required" with TLS only, "optional" while a running cluster is moved to TLS.
  nodes: required
  # Which clients port 4567 serves: "optional" all, "required" those with TLS, "certificate" those with a certificate
  # of the same authority.
  clients: optional

backup:
  # When to make a backup of all streams, for example "0 3 * * *". Empty: never.
  schedule: ""
  # Where to, for example s3://my-bucket/thalweg, or a folder below /backups with `claimName`.
  to: ""
  # A secret with the variables for that storage, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secretName: ""
  # A volume claim, mounted at /backups.
  claimName: ""

networkPolicy:
  # Only the cluster's own nodes reach the peer port, which gives full control.
  enabled: true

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
priorityClassName: ""
