{{- /*
Jobs that come before an upgrade. If one fails, the upgrade ends there and has changed nothing.

`replicas`: an upgrade restarts nodes, and up to version 1.36, Kubernetes does so although others are away. So all nodes have to
run, and all shards need their replicas. The last pod may be away: it is the first that an upgrade replaces, and the others
wait for it. If no pod is ready, an upgrade cannot do any harm.

`scaling`: before pods are stopped for good, their nodes hand everything over; if the others cannot take it, the job fails.
Pods that come back are taken into service again.
*/}}
{{- define "thalweg.jobBeforeUpgrade" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "thalweg.name" .root }}-{{ .name }}
  labels: {{- include "thalweg.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: {{ .weight | quote }}
    # After a failure the job stays, with the reason in its log.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "thalweg.jobLabels" (dict "root" .root "component" .name) | nindent 8 }}
    spec:
      {{- include "thalweg.command" (dict "root" .root "args" .args "pod" .pod) | nindent 6 }}
{{- end }}
{{- $name := include "thalweg.name" . }}
{{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if $existing }}
{{- $has := int $existing.spec.replicas }}
{{- $pod := $existing.spec.template.spec }}
{{- $wants := int .Values.replicas }}
{{- $hosts := list }}
{{- range $number := until (max $has $wants | int) }}
{{- $hosts = append $hosts (printf "%s-%d.%s-nodes.%s.svc" $name $number $name $.Release.Namespace) }}
{{- end }}
{{- if and (gt $has 1) (dig "status" "readyReplicas" 0 $existing) (dig "enabled" true (.Values.upgradeCheck | default dict)) }}
{{- $hint := "to upgrade anyway, for example to repair a failed node, set upgradeCheck.enabled=false" }}
{{- $args := concat (list "stream" "check" "--wait" "1m" "--hint" $hint) (slice $hosts 0 (sub $has 1 | int)) }}
{{- $text := include "thalweg.jobBeforeUpgrade" (dict "root" . "pod" $pod "name" "replicas" "weight" "1" "args" $args) }}
{{- include "thalweg.merged" (dict "root" . "key" "jobs" "text" $text) }}
{{- end }}
{{- if ne $has $wants }}
{{- $how := ternary (list "--entirely" "--wait" "1h") (list "--cancel") (lt $wants $has) }}
{{- $args := concat (list "admin" "drain" "--ignore-not-found") $how (slice $hosts (min $has $wants | int)) }}
{{- $text := include "thalweg.jobBeforeUpgrade" (dict "root" . "pod" $pod "name" "scaling" "weight" "2" "args" $args) }}
---
{{ include "thalweg.merged" (dict "root" . "key" "jobs" "text" $text) }}
{{- end }}
{{- end }}
