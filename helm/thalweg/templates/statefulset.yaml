{{- /* The secrets that only nodes need. Each volume is mounted at /etc/thalweg-NAME. */}}
{{- define "thalweg.nodeVolumes" }}
{{- with include "thalweg.sealingSecret" . }}
- name: sealing-key
  secret: {secretName: {{ . }}}
{{- end }}
{{- with (.Values.encryption).secretName }}
- name: encryption-keys
  secret: {secretName: {{ . }}}
{{- end }}
{{- with include "thalweg.metricsSecret" . }}
- name: metrics-token
  secret: {secretName: {{ . }}}
{{- end }}
{{- with (.Values.oidc).authoritySecretName }}
- name: oidc-authority
  secret: {secretName: {{ . }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- with (.Values.oidc).clientSecretName }}
- name: oidc-client
  secret: {secretName: {{ . }}}
{{- end }}
{{- if (.Values.oidc).serviceAccounts }}
# The token names the issuer, and lets the node fetch its public keys from the API server.
- name: kubernetes
  projected:
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 3600}
      - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- end }}
{{- define "thalweg.container" }}
{{- $name := include "thalweg.name" . }}
name: thalweg
image: {{ include "thalweg.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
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
  - {name: THALWEG_ADVERTISE_PUBLIC, value: "$(POD).{{ .Values.external.domain | default (printf "%s-nodes.%s.svc" $name .Release.Namespace) }}:4567"}
  {{- if .Values.external.domain }}
  # Nodes and commands in the cluster do not need the outer names.
  - {name: THALWEG_INNER_DOMAIN, value: {{ $name }}-nodes.{{ .Release.Namespace }}.svc}
  {{- end }}
  {{- with include "thalweg.innerKafkaPort" . }}
  - {name: THALWEG_KAFKA_INNER_ADDRESS, value: "[::]:{{ . }}"}
  {{- end }}
  - {name: THALWEG_ADVERTISE_PEER, value: "$(POD).{{ $name }}-nodes.{{ .Release.Namespace }}.svc:4568"}
  - {name: THALWEG_SEEDS, value: {{ include "thalweg.seeds" . | quote }}}
  # Empty where Kubernetes (before 1.35) does not put the machine's zone on its pods.
  - {name: THALWEG_ZONE, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
  {{- if include "thalweg.auth" . }}
  - {name: THALWEG_ACCESS_KEY_FILE, value: /etc/thalweg-access-key/credentials}
  {{- end }}
  {{- if include "thalweg.sealingSecret" . }}
  - {name: THALWEG_SEALING_KEY_FILE, value: /etc/thalweg-sealing-key/keys}
  {{- end }}
  {{- if (.Values.encryption).secretName }}
  - {name: THALWEG_ENCRYPTION_KEY_FILE, value: /etc/thalweg-encryption-keys/keys}
  {{- end }}
  {{- if include "thalweg.metricsSecret" . }}
  - {name: THALWEG_METRICS_TOKEN_FILE, value: /etc/thalweg-metrics-token/token}
  {{- end }}
  {{- if .Values.tls.enabled }}
  - {name: THALWEG_TLS_CERTIFICATE, value: /etc/thalweg-tls/tls.crt}
  - {name: THALWEG_TLS_KEY, value: /etc/thalweg-tls/tls.key}
  - {name: THALWEG_TLS_AUTHORITY, value: /etc/thalweg-tls/ca.crt}
  - {name: THALWEG_TLS_NODES, value: {{ .Values.tls.nodes }}}
  - {name: THALWEG_TLS_CLIENTS, value: {{ .Values.tls.clients }}}
  {{- end }}
  {{- if (.Values.oidc).serviceAccounts }}
  - {name: THALWEG_OIDC_KUBERNETES_DIR, value: /etc/thalweg-kubernetes}
  {{- end }}
  {{- if (.Values.oidc).authoritySecretName }}
  - {name: THALWEG_OIDC_AUTHORITY_FILE, value: /etc/thalweg-oidc-authority/ca.crt}
  {{- end }}
  {{- if (.Values.oidc).clientSecretName }}
  - {name: THALWEG_CONSOLE_SSO_CLIENT_SECRET_FILE, value: /etc/thalweg-oidc-client/secret}
  {{- end }}
  # The node reports it at /readyz, so that jobs can wait for the end of a rollout.
  - {name: DEPLOYMENT_REVISION, value: REVISION-PLACEHOLDER}
  {{- with .Values.logLevel }}
  - {name: THALWEG_LOG, value: {{ quote . }}}
  {{- end }}
  {{- with .Values.env }}{{ toYaml . | nindent 2 }}{{ end }}
ports:
  - {name: public, containerPort: 4567, protocol: TCP}
  - {name: peer, containerPort: 4568, protocol: TCP}
  - {name: admin, containerPort: 4569, protocol: TCP}
  {{- with include "thalweg.innerKafkaPort" . }}
  - {name: kafka, containerPort: {{ . }}, protocol: TCP}
  {{- end }}
# Liveness asks only whether the process answers; readiness only about this node.
startupProbe: {httpGet: {path: /livez, port: admin}, periodSeconds: 2, failureThreshold: 300, terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}}
livenessProbe: {httpGet: {path: /livez, port: admin}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6, terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}}
readinessProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 2}
# The node answers once Kubernetes has taken the pod out of its services, and no quorum depends on the node.
lifecycle: {preStop: {httpGet: {path: /prestop, port: admin}}}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext: {{- include "thalweg.containerSecurity" . | nindent 2 }}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: config, mountPath: /etc/thalweg, readOnly: true}
  {{- with include "thalweg.secretMounts" (include "thalweg.clientSecrets" . | fromYaml) }}{{ . | trim | nindent 2 }}{{ end }}
  {{- range include "thalweg.nodeVolumes" . | fromYamlArray }}
  - {name: {{ .name }}, mountPath: /etc/thalweg-{{ .name }}, readOnly: true}
  {{- end }}
  {{- with .Values.volumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
{{- define "thalweg.statefulSetWithoutRevision" }}
{{- $name := include "thalweg.name" . }}
{{- /* The claim template of an existing StatefulSet cannot change: an upgrade repeats it as it is. */}}
{{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
  {{- with (.Values.apply).confirmPlan }}
  annotations: {thalweg/confirmed-plan: {{ quote . }}}
  {{- end }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # In order, a cluster whose pods are all gone could not come back: the first pod waits for the others.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "thalweg.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "thalweg.nodeLabels" . | nindent 8 }}
      annotations:
        thalweg/config: {{ include "thalweg.toml" . | sha256sum | trunc 16 | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      # The variables of services called thalweg-... would look like settings of a node.
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with include "thalweg.serviceAccount" . }}
      serviceAccountName: {{ . }}
      {{- end }}
      {{- /* `--reuse-values` from an earlier chart leaves the value unset. */}}
      terminationGracePeriodSeconds: {{ add .Values.terminationGracePeriodSeconds (dig "stopDelayMaxSeconds" 3600 .Values.AsMap) }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext: {{- include "thalweg.podSecurity" . | nindent 8 }}
      {{- if .Values.affinity }}
      affinity: {{- toYaml .Values.affinity | nindent 8 }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "thalweg.selector" . | nindent 20 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "thalweg.selector" . | nindent 14 }}
      containers:
        - {{ include "thalweg.merged" (dict "root" . "key" "container" "text" (include "thalweg.container" .)) | indent 10 | trim }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- with include "thalweg.secretVolumes" (include "thalweg.clientSecrets" . | fromYaml) }}{{ . | trim | nindent 8 }}{{ end }}
        {{- with include "thalweg.nodeVolumes" . }}{{ . | trim | nindent 8 }}{{ end }}
        {{- with .Values.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    {{- if $existing }}
    {{- toYaml $existing.spec.volumeClaimTemplates | nindent 4 }}
    {{- else }}
    # With all fields that Kubernetes would add, so that another program may apply the same list.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        volumeMode: Filesystem
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
      status: {phase: Pending}
    {{- end }}
{{- end }}
{{- /* Changes exactly when the pods restart. */}}
{{- define "thalweg.revision" -}}
{{- $text := include "thalweg.merged" (dict "root" . "key" "statefulSet" "text" (include "thalweg.statefulSetWithoutRevision" .)) -}}
pods-{{ (fromYaml $text).spec.template | toJson | sha256sum | trunc 12 }}
{{- end }}
{{- define "thalweg.statefulSet" }}
{{- include "thalweg.statefulSetWithoutRevision" . | replace "REVISION-PLACEHOLDER" (include "thalweg.revision" .) }}
{{- end }}
{{- include "thalweg.merged" (dict "root" . "key" "statefulSet" "text" (include "thalweg.statefulSet" .)) }}
