{{- define "thalweg.networkPolicy" }}
{{- $kafka := ternary ", {port: kafka, protocol: TCP}" "" (ne (include "thalweg.innerKafkaPort" .) "") }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "thalweg.name" . }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "thalweg.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- if .Values.networkPolicy.clients }}
    - ports: [{port: admin, protocol: TCP}]
    # Nodes forward requests to each other on the port for clients, and the chart's own jobs are clients.
    - ports: [{port: public, protocol: TCP}{{ $kafka }}]
      from:
        - podSelector:
            matchLabels: {{- include "thalweg.selector" . | nindent 14 }}
        - podSelector:
            matchLabels: {app.kubernetes.io/part-of: {{ include "thalweg.name" . }}}
        {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
    {{- else }}
    - ports: [{port: public, protocol: TCP}{{ $kafka }}, {port: admin, protocol: TCP}]
    {{- end }}
    # The peer port gives full control of the cluster, so it is open to the cluster's nodes only.
    - ports: [{port: peer, protocol: TCP}]
      from:
        - podSelector:
            matchLabels: {{- include "thalweg.selector" . | nindent 14 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
{{- include "thalweg.merged" (dict "root" . "key" "networkPolicy" "text" (include "thalweg.networkPolicy" .)) }}
{{- end }}
