{{/*
Upgrades with `--reuse-values` from an earlier chart lack the values that have been added since, so templates read those
with `default`.
*/}}

{{/* The release's name, with the chart's where that says more; 40 characters leave room for suffixes. */}}
{{- define "thalweg.name" -}}
{{- $name := .Values.fullnameOverride | default .Release.Name -}}
{{- if not (or .Values.fullnameOverride (contains .Chart.Name $name)) }}{{ $name = printf "%s-%s" $name .Chart.Name }}{{ end -}}
{{- $name | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{/* What selects the nodes. Never changes, since a StatefulSet's selector cannot. */}}
{{- define "thalweg.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The labels of all objects. Here and on pods, a label that a selector uses takes precedence over the user's. */}}
{{- define "thalweg.labels" -}}
{{- $defaults := dict "app.kubernetes.io/version" .Chart.AppVersion "app.kubernetes.io/managed-by" .Release.Service -}}
{{- $_ := set $defaults "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version) -}}
{{ merge (include "thalweg.selector" . | fromYaml) (.Values.labels | default dict) $defaults | toYaml }}
{{- end }}

{{/* The labels of the nodes' pods. They must not match the selector of one of the chart's Deployments. */}}
{{- define "thalweg.nodeLabels" -}}
{{- $labels := merge (include "thalweg.selector" . | fromYaml) (.Values.podLabels | default dict) (.Values.labels | default dict) -}}
{{- if has (get $labels "app.kubernetes.io/component") (list "sql" "converge") -}}
{{- $_ := unset $labels "app.kubernetes.io/component" -}}
{{- end -}}
{{ toYaml $labels }}
{{- end }}

{{/*
An object as the values want it: a dict of root, the object's key in `merge`, and its text. A list in `merge` takes the place
of the chart's, and null removes a field.
*/}}
{{- define "thalweg.merged" -}}
{{- $changes := get (.root.Values.merge | default dict) .key -}}
{{- if $changes -}}
{{ toYaml (mustMergeOverwrite (fromYaml .text) (deepCopy $changes)) }}
{{- else -}}
{{ .text | trim }}
{{- end -}}
{{- end }}

{{- define "thalweg.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{- /* Helm reads a date such as 20261222 as a number. */ -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{ .Values.image.repository }}:{{ if kindIs "string" $tag }}{{ $tag }}{{ else }}{{ int64 $tag }}{{ end }}
{{- end -}}
{{- end }}

{{/*
The nodes that form the cluster: the first three pods, however many there are. So the pods' template does not
change with the number of replicas, and scaling up restarts none.
*/}}
{{- define "thalweg.seeds" -}}
{{- $name := include "thalweg.name" . -}}
{{- $seeds := list -}}
{{- range $i := until (ternary 1 3 (eq (int .Values.replicas) 1)) -}}
{{- $seeds = append $seeds (printf "%s-%d.%s-nodes.%s.svc:4568" $name $i $name $.Release.Namespace) -}}
{{- end -}}
{{- join "," $seeds -}}
{{- end }}

{{/* The port at which Kafka clients are told the pods' internal names. Empty if port 4567 does that, or Kafka is off. */}}
{{- define "thalweg.innerKafkaPort" -}}
{{- $port := int (dig "innerKafkaPort" 9092 .Values.external) -}}
{{- if and .Values.external.domain $port (dig "kafka" true (.Values.config | default dict)) }}{{ $port }}{{ end -}}
{{- end }}

{{/*
The file of settings. Helm reads whole numbers as floating-point ones, which toToml would write as 1e+08,
and `off` as false. The values have lists as strings with commas, and the file needs arrays.
*/}}
{{- define "thalweg.toml" -}}
{{- range $key, $value := .Values.config }}
{{ $key }} = {{ if kindIs "float64" $value }}{{ int64 $value }}{{ else if and (has $key (list "auth" "console")) (not $value) }}"off"{{ else if has $key (list "outgoing_hosts" "outgoing_no_proxy" "oidc_issuers" "console_sso_scopes") }}{{ nospace $value | splitList "," | compact | toJson }}{{ else }}{{ toJson $value }}{{ end }}
{{- end }}
{{- end }}

{{/* Whether clients need an access key. Helm reads `auth: off` as false. */}}
{{- define "thalweg.auth" -}}
{{- if and .Values.config.auth (ne (toString .Values.config.auth) "off") }}true{{ end -}}
{{- end }}

{{- define "thalweg.accessKeySecret" -}}
{{ .Values.accessKey.secretName | default (printf "%s-access-key" (include "thalweg.name" .)) }}
{{- end }}

{{/* The secret with the nodes' certificate: of the values, of cert-manager, or made by the chart. */}}
{{- define "thalweg.tlsSecret" -}}
{{- $made := ternary "certificate" "tls" (not (empty .Values.tls.issuerRef)) -}}
{{ .Values.tls.secretName | default (printf "%s-%s" (include "thalweg.name" .) $made) }}
{{- end }}

{{/* The DNS names of the nodes' certificate, as a list in JSON. */}}
{{- define "thalweg.certificateNames" -}}
{{- $name := include "thalweg.name" . -}}
{{- $names := list "thalweg-node" "localhost" $name -}}
{{- range $service := list $name (printf "*.%s-nodes" $name) -}}
{{- range $end := list "" ".svc" ".svc.cluster.local" -}}
{{- $names = append $names (printf "%s.%s%s" $service $.Release.Namespace $end) -}}
{{- end -}}
{{- end -}}
{{- with .Values.external.domain }}{{ $names = append $names (printf "*.%s" .) }}{{ end -}}
{{- range .Values.tls.hosts -}}
{{- if not (include "thalweg.isAddress" .) }}{{ $names = append $names . }}{{ end -}}
{{- end -}}
{{ toJson $names }}
{{- end }}

{{/* The IP addresses of the nodes' certificate, as a list in JSON. */}}
{{- define "thalweg.certificateAddresses" -}}
{{- $addresses := list "127.0.0.1" "::1" -}}
{{- range .Values.tls.hosts -}}
{{- if include "thalweg.isAddress" . }}{{ $addresses = append $addresses . }}{{ end -}}
{{- end -}}
{{ toJson $addresses }}
{{- end }}

{{- define "thalweg.isAddress" -}}
{{- if or (contains ":" .) (regexMatch "^[0-9.]+$" .) }}true{{ end -}}
{{- end }}

{{/*
Whether Helm sees the cluster, and so the secrets that exist: `helm template` and Argo CD do not. Every namespace has this
ConfigMap, so the question needs no rights elsewhere. Helm makes a new namespace only after it has read the templates.
*/}}
{{- define "thalweg.seesCluster" -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt" }}true
{{- else if lookup "v1" "Namespace" "" "default" }}true{{ end -}}
{{- end }}

{{/*
The secret with the keys that seal the secrets on the volumes; empty without one. An upgrade does not begin to seal by
itself, because earlier versions, which may have to be installed again, cannot read what is sealed.
*/}}
{{- define "thalweg.sealingSecret" -}}
{{- include "thalweg.optionalSecret" (dict "root" . "name" "sealing-key" "values" .Values.sealing) -}}
{{- end }}

{{/*
The secret with the token that protects the metrics; empty without one. An upgrade does not begin to ask for it by
itself, because it does not know everything that reads the metrics.
*/}}
{{- define "thalweg.metricsSecret" -}}
{{- include "thalweg.optionalSecret" (dict "root" . "name" "metrics-token" "values" .Values.metricsToken) -}}
{{- end }}

{{/*
The secret of the values, or the one that a new installation makes and upgrades keep. `values` has no `enabled` after an
upgrade with `--reuse-values` from a chart without it.
*/}}
{{- define "thalweg.optionalSecret" -}}
{{- $root := .root -}}
{{- $release := include "thalweg.name" $root -}}
{{- $own := printf "%s-%s" $release .name -}}
{{- $values := .values | default dict -}}
{{- /* The StatefulSet alone is also missing while its claim template is being changed. */ -}}
{{- $isNew := not (or (lookup "apps/v1" "StatefulSet" $root.Release.Namespace $release) (lookup "v1" "ConfigMap" $root.Release.Namespace $release)) -}}
{{- if not (dig "enabled" true $values) -}}
{{- else if $values.secretName -}}
{{ $values.secretName }}
{{- else if or (lookup "v1" "Secret" $root.Release.Namespace $own) (and $isNew (include "thalweg.seesCluster" $root)) -}}
{{ $own }}
{{- end -}}
{{- end }}

{{/* The rules of the Pod Security Standard "restricted", for pods and for containers. */}}
{{- define "thalweg.podSecurity" -}}
{{- $user := .Values.runAsUser | default 65532 -}}
runAsNonRoot: true
{{- if ne (toString $user) "assigned" }}
runAsUser: {{ int64 $user }}
runAsGroup: {{ int64 $user }}
fsGroup: {{ int64 $user }}
fsGroupChangePolicy: OnRootMismatch
{{- end }}
seccompProfile: {type: RuntimeDefault}
{{- end }}
{{- define "thalweg.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{/* The service account of the nodes and the backups; empty for that of the namespace. */}}
{{- define "thalweg.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{- if $account.name }}{{ $account.name }}{{ else if $account.create }}{{ include "thalweg.name" . }}{{ end -}}
{{- end }}

{{/* What is set of a service's load balancer: a dict of its values. */}}
{{- define "thalweg.loadBalancer" -}}
{{- with .loadBalancerClass }}
loadBalancerClass: {{ . }}
{{- end }}
{{- with .loadBalancerSourceRanges }}
loadBalancerSourceRanges: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/*
The labels of a job's pods. They must not match the selector of the nodes. By `part-of`, the network policy lets them reach
the nodes.
*/}}
{{- define "thalweg.jobLabels" -}}
{{- $own := dict "app.kubernetes.io/component" .component "app.kubernetes.io/part-of" (include "thalweg.name" .root) -}}
{{ merge $own (omit (.root.Values.labels | default dict) "app.kubernetes.io/name") | toYaml }}
{{- end }}

{{/*
The name of a job: a dict of root, component and spec. A job cannot change. Helm deletes the previous one first, but
`kubectl apply` needs a new name for a new spec.
*/}}
{{- define "thalweg.jobName" -}}
{{ include "thalweg.name" .root }}-{{ .component }}
{{- if not (include "thalweg.seesCluster" .root) }}-{{ list .spec (.root.Values.merge).jobs | toJson | sha256sum | trunc 8 }}{{ end -}}
{{- end }}

{{/* The number of bytes in a Kubernetes quantity. The API server rewrites quantities, such as 1.5Gi to 1536Mi. */}}
{{- define "thalweg.bytes" -}}
{{- $number := regexFind "^[0-9.]+" (toString .) -}}
{{- $units := dict "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 -}}
{{ mulf $number (get $units (trimPrefix $number (toString .)) | default 1) | int64 }}
{{- end }}

{{/* The size that new claims of the existing StatefulSet request, if that is not `persistence.size`. */}}
{{- define "thalweg.otherClaimSize" -}}
{{- $name := include "thalweg.name" . -}}
{{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if and $existing (not (((.Values.merge).statefulSet).spec).volumeClaimTemplates) -}}
{{- range $existing.spec.volumeClaimTemplates -}}
{{- $size := .spec.resources.requests.storage -}}
{{- if and (eq .metadata.name "data") (ne (include "thalweg.bytes" $size) (include "thalweg.bytes" $.Values.persistence.size)) }}{{ $size }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/*
The pod of a job that runs one command of `thalweg` against the cluster: a dict of root, args, env, envFrom, mounts, volumes,
serviceAccount, restartPolicy and resources. With `alone`, its variables, the command needs no cluster, and no secret either. With `pod`, the spec of the
running pods, it uses their secrets, because an upgrade may bring others.
*/}}
{{- define "thalweg.command" -}}
{{- $root := .root -}}
{{- $name := include "thalweg.name" $root -}}
{{- $secrets := include "thalweg.clientSecrets" $root | fromYaml -}}
{{- if .pod -}}
{{- $secrets = dict -}}
{{- range .pod.volumes -}}
{{- if has .name (list "access-key" "tls") }}{{ $_ := set $secrets .name .secret.secretName }}{{ end -}}
{{- end -}}
{{- end -}}
restartPolicy: {{ .restartPolicy | default "Never" }}
enableServiceLinks: false
automountServiceAccountToken: false
{{- with .serviceAccount }}
serviceAccountName: {{ . }}
{{- end }}
{{- with $root.Values.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $root.Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $root.Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext: {{- include "thalweg.podSecurity" $root | nindent 2 }}
containers:
  - name: thalweg
    image: {{ include "thalweg.image" $root }}
    imagePullPolicy: {{ $root.Values.image.pullPolicy }}
    command: [thalweg]
    args: {{- toYaml .args | nindent 6 }}
    {{- if .alone }}
    env: {{- toYaml .alone | nindent 6 }}
    {{- else }}
    env:
      - {name: THALWEG_ENDPOINT, value: "{{ $name }}.{{ $root.Release.Namespace }}.svc:4567"}
      {{- if $root.Values.external.domain }}
      - {name: THALWEG_INNER_DOMAIN, value: {{ $name }}-nodes.{{ $root.Release.Namespace }}.svc}
      {{- end }}
      {{- if index $secrets "access-key" }}
      - {name: THALWEG_CREDENTIALS, value: /etc/thalweg-access-key/credentials}
      {{- end }}
      {{- if $secrets.tls }}
      - {name: THALWEG_TLS_AUTHORITY, value: /etc/thalweg-tls/ca.crt}
      - {name: THALWEG_TLS_CERTIFICATE, value: /etc/thalweg-tls/tls.crt}
      - {name: THALWEG_TLS_KEY, value: /etc/thalweg-tls/tls.key}
      {{- end }}
      {{- with .env }}{{ toYaml . | nindent 6 }}{{ end }}
    {{- end }}
    {{- with .envFrom }}
    envFrom: {{- toYaml . | nindent 6 }}
    {{- end }}
    # The reason of a failure is shown with the pod.
    terminationMessagePolicy: FallbackToLogsOnError
    resources:
      {{- if .resources }}
      {{- toYaml .resources | nindent 6 }}
      {{- else }}
      requests: {cpu: 50m, memory: 64Mi}
      limits: {memory: 512Mi}
      {{- end }}
    securityContext: {{- include "thalweg.containerSecurity" $root | nindent 6 }}
    {{- if not .alone }}
    volumeMounts:
      {{- with include "thalweg.secretMounts" $secrets }}{{ . | trim | nindent 6 }}{{ end }}
      {{- with .mounts }}{{ toYaml . | nindent 6 }}{{ end }}
volumes:
  {{- with include "thalweg.secretVolumes" $secrets }}{{ . | trim | nindent 2 }}{{ end }}
  {{- with .volumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- else }}
    volumeMounts:
      - {name: data, mountPath: /data}
volumes:
  - {name: data, emptyDir: {}}
{{- end }}
{{- end }}

{{/* The secrets that clients need, by the names of their volumes. */}}
{{- define "thalweg.clientSecrets" -}}
{{- if include "thalweg.auth" . }}
access-key: {{ include "thalweg.accessKeySecret" . }}
{{- end }}
{{- if .Values.tls.enabled }}
tls: {{ include "thalweg.tlsSecret" . }}
{{- end }}
{{- end }}

{{- define "thalweg.secretMounts" -}}
{{- if index . "access-key" }}
- {name: access-key, mountPath: /etc/thalweg-access-key, readOnly: true}
{{- end }}
{{- if .tls }}
- {name: tls, mountPath: /etc/thalweg-tls, readOnly: true}
{{- end }}
{{- end }}

{{- define "thalweg.secretVolumes" -}}
{{- range $volume := list "access-key" "tls" }}
{{- with index $ $volume }}
- name: {{ $volume }}
  secret: {secretName: {{ . }}}
{{- end }}
{{- end }}
{{- end }}
