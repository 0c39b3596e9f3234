{{- define "thalweg.newServiceAccount" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "thalweg.serviceAccount" . }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
# Tokens for a cloud and for `oidc.serviceAccounts` are mounted all the same.
automountServiceAccountToken: false
{{- end }}
{{- if (.Values.serviceAccount | default dict).create }}
{{- include "thalweg.merged" (dict "root" . "key" "serviceAccount" "text" (include "thalweg.newServiceAccount" .)) }}
{{- end }}
