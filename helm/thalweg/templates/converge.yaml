{{- /*
After every deployment, and once the nodes run with the new values, the steps of _converge.tpl make the cluster match.

Going forward, each step is a job, which deletes data if the values allow it. Going back, the same steps run with
`--no-loss`. Helm runs them as rollback hooks. `kubectl apply` does not repeat a job that it has run before, but it does
restart a Deployment, so there a Deployment runs them.
*/}}

{{- /* A dict of root, component, step, number and hook. */}}
{{- define "thalweg.stepJob" }}
{{- $isHook := include "thalweg.seesCluster" .root }}
{{- $pod := include "thalweg.stepsPod" (dict "root" .root "component" .component "steps" (list .step)) }}
{{- $rules := list }}
{{- if include "thalweg.rolloutStep" . }}
{{- $rules = append $rules (dict "containerName" "rollout" "operator" "In" "values" (list 4)) }}
{{- end }}
{{- /* `kubectl apply` starts all jobs at once, so a later step may fail only because an earlier one has not finished. */}}
{{- if or $isHook (eq .number 0) }}{{ $rules = append $rules (dict "operator" "In" "values" .step.fatal) }}{{ end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "thalweg.jobName" (dict "root" .root "component" .component "spec" (list $pod $rules)) }}
  labels: {{- include "thalweg.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-weight: {{ .number | quote }}
    # The job stays until the next one replaces it, with the plan or the error in its log.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 5
  {{- with $rules }}
  podFailurePolicy:
    rules:
      {{- range . }}
      - {action: FailJob, onExitCodes: {{ toJson . }}, onPodConditions: []}
      {{- end }}
  {{- end }}
  template: {{- $pod | nindent 4 }}
{{- end }}

{{- /* A dict of root and steps. */}}
{{- define "thalweg.convergeDeployment" }}
{{- $name := include "thalweg.name" .root }}
{{- $file := printf "/etc/thalweg-definitions/%s" (include "thalweg.definitionsFile" .root) }}
{{- $args := list "apply" $file "--dry-run" "--watch" "1min" "--output" "table" }}
{{- if (.root.Values.apply).prune }}{{ $args = append $args "--prune" }}{{ end }}
{{- $steps := append .steps (dict "args" $args "readsDefinitions" true) }}
{{- /* With new values, the pause lets the jobs act first, so that their logs have the plan. */}}
{{- $pod := dict "root" .root "component" "converge" "steps" $steps "restartPolicy" "Always" "pause" "15s" }}
{{- $changes := deepCopy ((((.root.Values.merge).jobs).spec).template | default dict) }}
{{- with $changes.spec }}{{ $_ := set $changes "spec" (omit . "restartPolicy" "activeDeadlineSeconds") }}{{ end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-converge
  labels: {{- include "thalweg.labels" .root | nindent 4 }}
spec:
  replicas: 1
  # Two pods would apply different values.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/component: converge, app.kubernetes.io/part-of: {{ $name }}}
  template: {{- mustMergeOverwrite (include "thalweg.stepsPod" $pod | fromYaml) $changes | toYaml | nindent 4 }}
{{- end }}

{{- define "thalweg.definitionsMap" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "thalweg.name" . }}-definitions
  labels: {{- include "thalweg.labels" . | nindent 4 }}
# The bytes as they are, because `--set-file` may bring any encoding.
binaryData:
  {{ include "thalweg.definitionsFile" . }}: {{ include "thalweg.definitions" . | b64enc }}
{{- end }}

{{- $forward := include "thalweg.steps" (dict "root" .) | fromJsonArray }}
{{- if $forward }}
{{- include "thalweg.merged" (dict "root" . "key" "definitions" "text" (include "thalweg.definitionsMap" .)) }}
{{- $jobs := list }}
{{- range $number, $step := $forward }}
{{- $jobs = append $jobs (dict "root" $ "component" .name "step" . "number" $number "hook" "post-install,post-upgrade") }}
{{- end }}
{{- if dig "onRollback" true (.Values.converge | default dict) }}
{{- $back := include "thalweg.steps" (dict "root" . "isRollback" true) | fromJsonArray }}
{{- if include "thalweg.seesCluster" . }}
{{- range $number, $step := $back }}
{{- $jobs = append $jobs (dict "root" $ "component" (printf "%s-rollback" .name) "step" . "number" $number "hook" "post-rollback") }}
{{- end }}
{{- else }}
---
{{- include "thalweg.convergeDeployment" (dict "root" . "steps" $back) }}
{{- end }}
{{- end }}
{{- range $jobs }}
---
{{ include "thalweg.merged" (dict "root" $ "key" "jobs" "text" (include "thalweg.stepJob" .)) }}
{{- end }}
{{- end }}
