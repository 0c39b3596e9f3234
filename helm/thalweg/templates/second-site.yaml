{{- /* Sets the cluster's schedule of backups, and makes it a standby, after each installation and upgrade. */}}
{{- define "thalweg.siteSpec" }}
spec:
  # Nodes may still be starting. A wrong value, or a cluster that cannot be a standby, is not tried again.
  backoffLimit: 5
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {operator: In, values: [2, 4]}, onPodConditions: []}
  template:
    metadata:
      labels: {{- include "thalweg.jobLabels" (dict "root" .root "component" .name) | nindent 8 }}
    spec:
      {{- $args := concat .args (list "--output" "table" "--timeout" "2min") }}
      {{- with .connection }}{{ $args = concat $args (list "--connection" .) }}{{ end }}
      {{- include "thalweg.command" (dict "root" .root "args" $args) | nindent 6 }}
{{- end }}
{{- define "thalweg.siteJob" }}
{{- $spec := include "thalweg.siteSpec" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # A job cannot change. Helm deletes the last one first; `kubectl apply` needs another name for another job.
  name: {{ include "thalweg.name" .root }}-{{ .name }}{{ if not (include "thalweg.seesCluster" .root) }}-{{ sha256sum $spec | trunc 8 }}{{ end }}
  labels: {{- include "thalweg.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # After `apply`, which creates the connection.
    helm.sh/hook-weight: {{ .weight | quote }}
    # After a failure the job stays, with the reason in its log.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{ $spec | trim }}
{{- end }}
{{- /* `helm upgrade --reuse-values` from an earlier chart has no such values. */}}
{{- if (.Values.standby).follow }}
{{- if (.Values.apply).prune }}
{{- fail "apply.prune would delete the streams that the standby loads: turn it off while standby.follow is set." }}
{{- end }}
{{- $args := list "standby" "follow" .Values.standby.follow "--unless-open" }}
{{- with .Values.standby.sourceCluster }}{{ $args = concat $args (list "--source-cluster" .) }}{{ end }}
{{- $job := dict "root" . "name" "follow" "weight" 1 "args" $args "connection" .Values.standby.connection }}
---
{{ include "thalweg.merged" (dict "root" . "key" "jobs" "text" (include "thalweg.siteJob" $job)) }}
{{- end }}
{{- if (.Values.backupSchedule).to }}
{{- if (.Values.apply).prune }}
{{- fail "apply.prune would delete the schedule that backupSchedule creates: define it in apply.definitions as backup_schedule instead." }}
{{- end }}
{{- $args := list "backup" "schedule" "put" .Values.backupSchedule.to }}
{{- with .Values.backupSchedule.every }}{{ $args = concat $args (list "--every" .) }}{{ end }}
{{- with .Values.backupSchedule.keep }}{{ $args = concat $args (list "--keep" .) }}{{ end }}
{{- if (.Values.apply).allowLoss }}{{ $args = append $args "--yes" }}{{ end }}
{{- /* After `follow`, so that a new standby makes no backup of its empty state. */}}
{{- $job := dict "root" . "name" "schedule" "weight" 2 "args" $args "connection" .Values.backupSchedule.connection }}
---
{{ include "thalweg.merged" (dict "root" . "key" "jobs" "text" (include "thalweg.siteJob" $job)) }}
{{- end }}
