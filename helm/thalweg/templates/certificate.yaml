{{- define "thalweg.certificate" }}
# cert-manager writes it to a secret, and renews it there. Nodes read the new one by themselves.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "thalweg.name" . }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
spec:
  secretName: {{ include "thalweg.tlsSecret" . }}
  issuerRef: {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  commonName: thalweg-node
  dnsNames: {{- include "thalweg.certificateNames" . | fromJsonArray | toYaml | nindent 4 }}
  ipAddresses: {{- include "thalweg.certificateAddresses" . | fromJsonArray | toYaml | nindent 4 }}
  # A node is the client of other nodes. By default, cert-manager leaves "client auth" out.
  usages: [digital signature, key encipherment, server auth, client auth]
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
{{- end }}
{{- if and .Values.tls.enabled .Values.tls.issuerRef }}
{{- if .Values.tls.secretName }}
{{- fail "tls.issuerRef and tls.secretName are both set, but cert-manager creates its own secret. Remove one of them." }}
{{- end }}
{{- include "thalweg.merged" (dict "root" . "key" "certificate" "text" (include "thalweg.certificate" .)) }}
{{- end }}
