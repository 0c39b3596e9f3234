{{- /* Makes the cluster match `apply.definitions`, after each installation and upgrade. */}}
{{- define "thalweg.definitions" }}
{{- $given := .Values.apply.definitions }}
{{- kindIs "string" $given | ternary $given (toYaml $given) }}
{{- end }}
{{- define "thalweg.applySpec" }}
{{- $args := list "apply" "/etc/thalweg-definitions/definitions.yaml" "--output" "table" "--timeout" "4min" }}
{{- if .Values.apply.prune }}{{ $args = append $args "--prune" }}{{ end }}
{{- if .Values.apply.allowLoss }}{{ $args = append $args "--yes" }}{{ end }}
{{- $command := dict "root" . "args" $args }}
{{- $_ := set $command "mounts" (list (dict "name" "definitions" "mountPath" "/etc/thalweg-definitions") (dict "name" "tmp" "mountPath" "/tmp")) }}
{{- $map := dict "name" (printf "%s-definitions" (include "thalweg.name" .)) }}
{{- $_ := set $command "volumes" (list (dict "name" "definitions" "configMap" $map) (dict "name" "tmp" "emptyDir" dict)) }}
{{- with .Values.apply.secretName }}{{ $_ := set $command "envFrom" (list (dict "secretRef" (dict "name" .))) }}{{ end }}
spec:
  # Nodes may still be starting. A mistake in the definitions is not tried again.
  backoffLimit: 5
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {operator: In, values: [2]}, onPodConditions: []}
  template:
    metadata:
      labels: {{- include "thalweg.jobLabels" (dict "root" . "component" "apply") | nindent 8 }}
      annotations: {checksum/definitions: {{ include "thalweg.definitions" . | sha256sum | quote }}}
    spec:
      {{- include "thalweg.command" $command | nindent 6 }}
{{- end }}
{{- define "thalweg.applyJob" }}
{{- $spec := include "thalweg.applySpec" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # A job cannot change. Helm deletes the last one first; `kubectl apply` needs another name for another job.
  name: {{ include "thalweg.name" . }}-apply{{ if not (include "thalweg.seesCluster" .) }}-{{ sha256sum $spec | trunc 8 }}{{ end }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # After a failure the job stays, with the reason in its log.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{ $spec | trim }}
{{- end }}
{{- define "thalweg.definitionsMap" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "thalweg.name" . }}-definitions
  labels: {{- include "thalweg.labels" . | nindent 4 }}
# The bytes as they are, because `--set-file` may bring any encoding.
binaryData:
  definitions.yaml: {{ include "thalweg.definitions" . | b64enc }}
{{- end }}
{{- /* `helm upgrade --reuse-values` from an earlier chart has no such value. */}}
{{- if (.Values.apply).definitions }}
{{- include "thalweg.merged" (dict "root" . "key" "definitions" "text" (include "thalweg.definitionsMap" .)) }}
---
{{ include "thalweg.merged" (dict "root" . "key" "jobs" "text" (include "thalweg.applyJob" .)) }}
{{- end }}
