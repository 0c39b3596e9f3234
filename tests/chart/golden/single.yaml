--- # NOTES.txt
1 Thalweg node(s) are starting as streams-thalweg in the namespace default. To wait until they are ready, run:

  kubectl -n default rollout status statefulset/streams-thalweg

Clients in this Kubernetes cluster connect to http://streams-thalweg.default.svc:4567.
Requests are not authenticated: any pod that can reach this port can read and write all streams.
The metrics need no token: any pod that can reach port 4569 can read them. Set metricsToken.secretName to require a token.
The secrets on the volumes are not encrypted. Set sealing.secretName to encrypt them.

Create a stream, write a record, and read it:

  kubectl -n default exec streams-thalweg-0 -- thalweg stream create orders --shards 4
  kubectl -n default exec streams-thalweg-0 -- thalweg put orders hello --key k
  kubectl -n default exec streams-thalweg-0 -- thalweg tail orders --from oldest --no-follow

To see records, hot shards and reader lag in the console, forward the port and open http://localhost:4567/console/:

  kubectl -n default port-forward streams-thalweg-0 4567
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
    auth = "off"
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
  replicas: 1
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
        thalweg/config: "f1563528955b8316"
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
            - {name: THALWEG_SEEDS, value: "streams-thalweg-0.streams-thalweg-nodes.default.svc:4568"}
            # Empty where Kubernetes (before 1.35) does not put the machine's zone on its pods.
            - {name: THALWEG_ZONE, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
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
      volumes:
        - name: config
          configMap: {name: streams-thalweg}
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
