--- # NOTES.txt
3 Thalweg node(s) are starting as streams-thalweg in the namespace default. To wait until they are ready, run:

  kubectl -n default rollout status statefulset/streams-thalweg

Clients in this Kubernetes cluster connect to https://streams-thalweg.default.svc:4567
and must trust ca.crt from the secret streams-thalweg-tls.
The secret streams-thalweg-access-key contains an admin access key. Create a separate access key for each application:
`kubectl -n default exec streams-thalweg-0 -- thalweg admin access-key create --allow read,write --streams orders`
`kubectl scale` and autoscalers can stop nodes without draining them. Set admissionPolicy.enabled=true to prevent this.

Create a stream, write a record, and read it:

  kubectl -n default exec streams-thalweg-0 -- thalweg stream create orders --shards 4
  kubectl -n default exec streams-thalweg-0 -- thalweg put orders hello --key k
  kubectl -n default exec streams-thalweg-0 -- thalweg tail orders --from oldest --no-follow

To see records, hot shards and reader lag in the console, forward the port and open https://localhost:4567/console/:

  kubectl -n default port-forward streams-thalweg-0 4567

To get a login link, run:

  kubectl -n default exec streams-thalweg-0 -- thalweg console --print --url https://localhost:4567/console/
--- # config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
data:
  thalweg.toml: |
    auth = "required"
--- # disruption-budget.yaml
# One node at a time. A budget for a single node would only block the drain of its machine.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app.kubernetes.io/name: thalweg
      app.kubernetes.io/instance: streams
--- # network-policy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: thalweg
      app.kubernetes.io/instance: streams
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: public, protocol: TCP}, {port: admin, protocol: TCP}]
    # The peer port gives full control of the cluster, so it is open to the cluster's nodes only.
    - ports: [{port: peer, protocol: TCP}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: thalweg
              app.kubernetes.io/instance: streams
--- # secrets.yaml
---
apiVersion: v1
kind: Secret
metadata:
  name: streams-thalweg-access-key
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  AWS_ACCESS_KEY_ID: (made at the installation)
  AWS_SECRET_ACCESS_KEY: (made at the installation)
  credentials: (made at the installation)
---
apiVersion: v1
kind: Secret
metadata:
  name: streams-thalweg-sealing-key
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  keys: (made at the installation)
---
apiVersion: v1
kind: Secret
metadata:
  name: streams-thalweg-metrics-token
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  token: (made at the installation)
---
apiVersion: v1
kind: Secret
metadata:
  name: streams-thalweg-authority
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
  annotations:
    helm.sh/resource-policy: keep
type: kubernetes.io/tls
data:
  tls.crt: (made at the installation)
  tls.key: (made at the installation)
---
apiVersion: v1
kind: Secret
metadata:
  name: streams-thalweg-tls
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
  annotations:
    thalweg/made-from: (made at the installation)
type: kubernetes.io/tls
data:
  ca.crt: (made at the installation)
  tls.crt: (made at the installation)
  tls.key: (made at the installation)
--- # services.yaml
# Clients connect here: the Kinesis API and gRPC, on one port.
apiVersion: v1
kind: Service
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
spec:
  type: ClusterIP
  trafficDistribution: PreferSameZone
  ipFamilyPolicy: PreferDualStack
  selector:
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/instance: streams
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
---
# The nodes' names. Published before a node is ready, because nodes find each other by them to get ready.
apiVersion: v1
kind: Service
metadata:
  name: streams-thalweg-nodes
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/instance: streams
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
    - {name: peer, protocol: TCP, port: 4568, targetPort: peer}
    - {name: admin, protocol: TCP, port: 4569, targetPort: admin}
--- # statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
spec:
  serviceName: streams-thalweg-nodes
  replicas: 3
  # In order, a cluster whose pods are all gone could not come back: the first pod waits for the others.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: thalweg
      app.kubernetes.io/instance: streams
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: streams
        app.kubernetes.io/name: thalweg
      annotations:
        thalweg/config: "8a5a0b9285fe0d44"
    spec:
      # The variables of services called thalweg-... would look like settings of a node.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 3690
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: thalweg
                    app.kubernetes.io/instance: streams
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: thalweg
              app.kubernetes.io/instance: streams
      containers:
        - name: thalweg
          image: thalweg:0.4.0
          imagePullPolicy: IfNotPresent
          command: [thalweg]
          args: [server, --config, /etc/thalweg/thalweg.toml]
          env:
            - {name: POD, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.name}}}
            # A lost volume means a new id: what the old one promised is not known any more.
            - {name: THALWEG_NODE_ID, value: auto}
            - {name: THALWEG_DATA_DIR, value: /data/node}
            # Every address of the pod, IPv4 and IPv6.
            - {name: THALWEG_PUBLIC_ADDRESS, value: "[::]:4567"}
            - {name: THALWEG_PEER_ADDRESS, value: "[::]:4568"}
            - {name: THALWEG_ADMIN_ADDRESS, value: "[::]:4569"}
            - {name: THALWEG_ADVERTISE_PUBLIC, value: "$(POD).streams-thalweg-nodes.default.svc:4567"}
            - {name: THALWEG_ADVERTISE_PEER, value: "$(POD).streams-thalweg-nodes.default.svc:4568"}
            - {name: THALWEG_SEEDS, value: "streams-thalweg-0.streams-thalweg-nodes.default.svc:4568,streams-thalweg-1.streams-thalweg-nodes.default.svc:4568,streams-thalweg-2.streams-thalweg-nodes.default.svc:4568"}
            # Empty where Kubernetes (before 1.35) does not put the machine's zone on its pods.
            - {name: THALWEG_ZONE, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: THALWEG_ACCESS_KEY_FILE, value: /etc/thalweg-access-key/credentials}
            - {name: THALWEG_SEALING_KEY_FILE, value: /etc/thalweg-sealing-key/keys}
            - {name: THALWEG_METRICS_TOKEN_FILE, value: /etc/thalweg-metrics-token/token}
            - {name: THALWEG_TLS_CERTIFICATE, value: /etc/thalweg-tls/tls.crt}
            - {name: THALWEG_TLS_KEY, value: /etc/thalweg-tls/tls.key}
            - {name: THALWEG_TLS_AUTHORITY, value: /etc/thalweg-tls/ca.crt}
            - {name: THALWEG_TLS_NODES, value: required}
            - {name: THALWEG_TLS_CLIENTS, value: optional}
            # The node reports it at /readyz, so that jobs can wait for the end of a rollout.
            - {name: DEPLOYMENT_REVISION, value: (revision)}
          ports:
            - {name: public, containerPort: 4567, protocol: TCP}
            - {name: peer, containerPort: 4568, protocol: TCP}
            - {name: admin, containerPort: 4569, protocol: TCP}
          # Liveness asks only whether the process answers; readiness only about this node.
          startupProbe: {httpGet: {path: /livez, port: admin}, periodSeconds: 2, failureThreshold: 300, terminationGracePeriodSeconds: 90}
          livenessProbe: {httpGet: {path: /livez, port: admin}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6, terminationGracePeriodSeconds: 90}
          readinessProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 2}
          # The node answers once Kubernetes has taken the pod out of its services, and no quorum depends on the node.
          lifecycle: {preStop: {httpGet: {path: /prestop, port: admin}}}
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 250m
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/thalweg, readOnly: true}
            - {name: access-key, mountPath: /etc/thalweg-access-key, readOnly: true}
            - {name: tls, mountPath: /etc/thalweg-tls, readOnly: true}
            - {name: sealing-key, mountPath: /etc/thalweg-sealing-key, readOnly: true}
            - {name: metrics-token, mountPath: /etc/thalweg-metrics-token, readOnly: true}
      volumes:
        - name: config
          configMap: {name: streams-thalweg}
        - name: access-key
          secret: {secretName: streams-thalweg-access-key}
        - name: tls
          secret: {secretName: streams-thalweg-tls}
        - name: sealing-key
          secret: {secretName: streams-thalweg-sealing-key}
        - name: metrics-token
          secret: {secretName: streams-thalweg-metrics-token}
  volumeClaimTemplates:
    # With all fields that Kubernetes would add, so that another program may apply the same list.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        volumeMode: Filesystem
        resources:
          requests: {storage: 20Gi}
      status: {phase: Pending}
