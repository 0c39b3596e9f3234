# Each value differs from its default.
replicas: 5
image:
  repository: registry.example/streams/thalweg
  digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  pullPolicy: Always
imagePullSecrets: [{name: registry}]
labels: {owner: data}
logLevel: info,thalweg_raft=debug
env: [{name: TZ, value: Europe/Berlin}]
config:
  auth: required
  region: eu-central-1
  account: "123456789012"
  regions: separate
  account_limits: kinesis
  node_dead_after: 10min
  on_demand_split_after: 1min
  on_demand_merge_after: 1h 30min
  on_demand_reshards_per_minute: 5
  retention_interval: 30s
  rebuild_damaged_store: true
  cache_bytes: 100000000
  reserve_bytes: 512MiB
  segment_bytes: 64MiB
  hot_tail_bytes: 128MiB
persistence:
  size: 1Ti
  storageClass: fast
resources:
  requests: {cpu: "2", memory: 4Gi}
  limits: {memory: 4Gi}
terminationGracePeriodSeconds: 120
service:
  type: LoadBalancer
  annotations: {example.org/internal: "true"}
  loadBalancerClass: example.org/inner
  loadBalancerSourceRanges: [10.0.0.0/8]
  nodePort: 30567
ingress: {host: kinesis.example, className: nginx, annotations: {example.org/size: 10m}, tlsSecretName: kinesis-tls}
accessKey: {secretName: streams-key}
sealing: {secretName: streams-sealing}
encryption: {secretName: streams-encryption}
metricsToken: {secretName: streams-metrics}
external: {domain: streams.example, type: LoadBalancer, annotations: {example.org/note: outside}, loadBalancerSourceRanges: [192.0.2.0/24]}
tls: {secretName: streams-tls, hosts: [10.0.0.7], nodes: optional, clients: certificate}
backup: {schedule: "0 3 * * *", to: /backups/nightly, secretName: storage, claimName: backups}
backupSchedule: {to: "s3://backups/site-b", every: 10s, keep: 7d, connection: lake}
sql: {workers: 2}
networkPolicy: {clients: [{podSelector: {matchLabels: {streams: "yes"}}}]}
admissionPolicy: {enabled: true}
serviceMonitor:
  enabled: true
  interval: 15s
  labels: {release: prometheus}
alerts:
  enabled: true
  labels: {release: prometheus}
  page: https://handbook.example/thalweg
dashboard:
  enabled: true
  labels: {grafana: "yes"}
apply:
  definitions: {streams: {orders: {shards: 4}}}
  secretName: set-up
  prune: false
  env: [{name: SHOP, valueFrom: {secretKeyRef: {name: shop, key: secret}}}]
  confirmPlan: plan-0123456789ab
  allowLoss: true
converge: {rolloutTimeout: 2h}
oidc: {serviceAccounts: true, authoritySecretName: issuer-authority}
podLabels: {team: data}
podAnnotations: {example.org/note: kept}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Equal, value: streams, effect: NoSchedule}]
affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}}}
priorityClassName: important
runAsUser: assigned
serviceAccount: {name: streams, create: true, annotations: {example.org/role: backups}}
volumes: [{name: notes, configMap: {name: notes}}]
volumeMounts: [{name: notes, mountPath: /notes}]
merge:
  statefulSet: {spec: {minReadySeconds: 5}}
  container: {imagePullPolicy: Never}
