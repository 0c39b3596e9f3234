{{- define "thalweg.settingsCheck" }}
{{- $env := list (dict "name" "THALWEG_NODE_ID" "value" "auto") (dict "name" "THALWEG_DATA_DIR" "value" "/data") }}
{{- /* This pod lacks the nodes' volumes, so each node checks the settings with files when it starts. */}}
{{- $settings := omit .Values.config "auth" "oidc_authority_file" "oidc_kubernetes_dir" "console_sso_client_secret_file" }}
{{- if contains "=/" ($settings.oidc_issuers | default "" | nospace) }}{{ $settings = omit $settings "oidc_issuers" }}{{ end }}
{{- range $key, $value := $settings }}
{{- /* Helm reads whole numbers as floating-point ones. */}}
{{- $text := ternary (int64 $value) $value (kindIs "float64" $value) | toString }}
{{- $env = append $env (dict "name" (printf "THALWEG_%s" (upper $key)) "value" $text) }}
{{- end }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "thalweg.jobLabels" (dict "root" . "component" "check") | nindent 8 }}
    spec:
      {{- include "thalweg.command" (dict "root" . "args" (list "server" "--check") "alone" $env) | nindent 6 }}
{{- end }}
{{- define "thalweg.settingsCheckJob" }}
{{- $spec := include "thalweg.settingsCheck" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "thalweg.jobName" (dict "root" . "component" "check" "spec" $spec) }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    # After a failure the job stays, with the reason in its log.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{ $spec | trim }}
{{- end }}
{{- /* Before anything changes, the server itself says whether it accepts the settings. The schema covers the others. */}}
{{- if omit .Values.config "auth" }}
{{- include "thalweg.merged" (dict "root" . "key" "jobs" "text" (include "thalweg.settingsCheckJob" .)) }}
{{- end }}
