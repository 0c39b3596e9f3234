{{- define "thalweg.service" }}
# Clients connect here: the Kinesis API and gRPC, on one port.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "thalweg.name" . }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with include "thalweg.loadBalancer" .Values.service }}{{ . | trim | nindent 2 }}{{ end }}
  {{- if and (ne .Values.service.preferSameZone false) (semverCompare ">=1.31-0" .Capabilities.KubeVersion.Version) }}
  trafficDistribution: {{ ternary "PreferSameZone" "PreferClose" (semverCompare ">=1.35-0" .Capabilities.KubeVersion.Version) }}
  {{- end }}
  ipFamilyPolicy: PreferDualStack
  selector: {{- include "thalweg.selector" . | nindent 4 }}
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public{{ with .Values.service.nodePort }}, nodePort: {{ int64 . }}{{ end }}}
{{- end }}
{{- define "thalweg.nodesService" }}
# The nodes' names. Published before a node is ready, because nodes find each other by them to get ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "thalweg.name" . }}-nodes
  labels: {{- include "thalweg.labels" . | nindent 4 }}
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector: {{- include "thalweg.selector" . | nindent 4 }}
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
    - {name: peer, protocol: TCP, port: 4568, targetPort: peer}
    - {name: admin, protocol: TCP, port: 4569, targetPort: admin}
    {{- with include "thalweg.innerKafkaPort" . }}
    - {name: kafka, protocol: TCP, port: {{ . }}, targetPort: kafka}
    {{- end }}
{{- end }}
{{- define "thalweg.podService" }}
{{- $values := .root.Values.external }}
# For clients outside of the cluster: each node at a name of its own.
apiVersion: v1
kind: Service
metadata:
  name: {{ .pod }}
  labels: {{- include "thalweg.labels" .root | nindent 4 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ .pod }}.{{ $values.domain }}
    {{- with $values.annotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  type: {{ $values.type }}
  {{- with include "thalweg.loadBalancer" $values }}{{ . | trim | nindent 2 }}{{ end }}
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    {{- include "thalweg.selector" .root | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ .pod }}
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
{{- end }}
{{- include "thalweg.merged" (dict "root" . "key" "service" "text" (include "thalweg.service" .)) }}
---
{{ include "thalweg.merged" (dict "root" . "key" "nodesService" "text" (include "thalweg.nodesService" .)) }}
{{- if .Values.external.domain }}
{{- if eq .Values.external.type "NodePort" }}
{{- fail "external.type=NodePort: clients connect to POD.DOMAIN:4567, but Kubernetes node ports start at 30000. Use LoadBalancer." }}
{{- end }}
{{- range $number := until (int .Values.replicas) }}
{{- $text := include "thalweg.podService" (dict "root" $ "pod" (printf "%s-%d" (include "thalweg.name" $) $number)) }}
---
{{ include "thalweg.merged" (dict "root" $ "key" "podServices" "text" $text) }}
{{- end }}
{{- end }}
