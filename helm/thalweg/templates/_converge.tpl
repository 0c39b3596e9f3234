{{/*
The steps that make a cluster match `apply`, `standby` and `backupSchedule`, and the pod that runs them. converge.yaml
decides when they run.
*/}}

{{- define "thalweg.definitions" -}}
{{- $given := (.Values.apply).definitions | default dict -}}
{{- kindIs "string" $given | ternary $given (toYaml $given) -}}
{{- end }}

{{/*
The name of the file with the definitions. A job that may delete data can still be waiting when a rollback replaces the
definitions. Its file is named after its content, so that it never applies other definitions than its own.
*/}}
{{- define "thalweg.definitionsFile" -}}
definitions{{ if or (.Values.apply).allowLoss (.Values.apply).confirmPlan }}-{{ include "thalweg.definitions" . | sha256sum | trunc 8 }}{{ end }}.yaml
{{- end }}

{{/* Whether the previous upgrade already had this `apply.confirmPlan`. It confirms nothing a second time. */}}
{{- define "thalweg.confirmationIsUsed" -}}
{{- $name := include "thalweg.name" . -}}
{{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- with (.Values.apply).confirmPlan -}}
{{- if eq . (dig "metadata" "annotations" "thalweg/confirmed-plan" "" $existing) }}true{{ end -}}
{{- end -}}
{{- end }}

{{/*
The steps in their order, as a list in JSON: a dict of root and isRollback. Each has a name, its arguments, and the exit
codes after which a retry cannot help. `apply` creates the connection that the others use, and `schedule` comes last so
that a new standby makes no backup of its empty state.
*/}}
{{- define "thalweg.steps" -}}
{{- $values := .root.Values -}}
{{- $apply := $values.apply | default dict -}}
{{- $consent := list -}}
{{- if .isRollback -}}
{{- $consent = list "--no-loss" -}}
{{- else if $apply.allowLoss -}}
{{- $consent = list "--yes" -}}
{{- else if and $apply.confirmPlan (not (include "thalweg.confirmationIsUsed" .root)) -}}
{{- $consent = list "--confirm-plan" (splitList "." $apply.confirmPlan | first) -}}
{{- end -}}
{{- $steps := list -}}

{{- if $apply.definitions -}}
{{- $file := printf "/etc/thalweg-definitions/%s" (include "thalweg.definitionsFile" .root) -}}
{{- $args := list "apply" $file "--output" "table" "--timeout" "4min" -}}
{{- if $apply.prune }}{{ $args = append $args "--prune" }}{{ end -}}
{{- $steps = append $steps (dict "name" "apply" "args" (concat $args $consent) "fatal" (list 2) "readsDefinitions" true) -}}
{{- end -}}

{{- if ($values.standby).follow -}}
{{- if $apply.prune -}}
{{- fail "apply.prune would delete the streams that the standby loads: turn it off while standby.follow is set." -}}
{{- end -}}
{{- $args := list "standby" "follow" $values.standby.follow "--unless-open" "--output" "table" "--timeout" "2min" -}}
{{- with $values.standby.sourceCluster }}{{ $args = concat $args (list "--source-cluster" .) }}{{ end -}}
{{- with $values.standby.connection }}{{ $args = concat $args (list "--connection" .) }}{{ end -}}
{{- $steps = append $steps (dict "name" "follow" "args" $args "fatal" (list 2 4)) -}}
{{- end -}}

{{- if ($values.backupSchedule).to -}}
{{- if $apply.prune -}}
{{- fail "apply.prune would delete the schedule that backupSchedule creates: define it in apply.definitions as backup_schedule instead." -}}
{{- end -}}
{{- $args := list "backup" "schedule" "put" $values.backupSchedule.to "--output" "table" "--timeout" "2min" -}}
{{- range $option := list "every" "keep" "connection" -}}
{{- with get $values.backupSchedule $option }}{{ $args = concat $args (list (printf "--%s" $option) .) }}{{ end -}}
{{- end -}}
{{- $steps = append $steps (dict "name" "schedule" "args" (concat $args $consent) "fatal" (list 2 4)) -}}
{{- end -}}
{{ toJson $steps }}
{{- end }}

{{/*
The step that waits until the nodes run with the new values, in JSON: a dict of root and an optional pause. Empty if the
wait is disabled, or if `merge` keeps Kubernetes from restarting all pods.
*/}}
{{- define "thalweg.rolloutStep" -}}
{{- $root := .root -}}
{{- $name := include "thalweg.name" $root -}}
{{- $timeout := ($root.Values.converge).rolloutTimeout | default "1h" -}}
{{- $revision := include "thalweg.revision" $root -}}
{{- $nodes := include "thalweg.merged" (dict "root" $root "key" "statefulSet" "text" (include "thalweg.statefulSet" $root)) -}}
{{- $strategy := (fromYaml $nodes).spec.updateStrategy | default dict -}}
{{- $isManual := or (eq ($strategy.type | default "") "OnDelete") ($strategy.rollingUpdate).partition -}}
{{- if and (ne $timeout "0s") (contains $revision $nodes) (not $isManual) -}}
{{- $hint := printf "see `kubectl -n %s rollout status statefulset/%s`" $root.Release.Namespace $name -}}
{{- $args := list "stream" "check" "--wait" $timeout "--hint" $hint -}}
{{- /* Kubernetes restarts the first pod last. */ -}}
{{- if dig "enabled" true ($root.Values.upgradeCheck | default dict) -}}
{{- $args = append $args (printf "%s-0.%s-nodes.%s.svc" $name $name $root.Release.Namespace) -}}
{{- end -}}
{{- $env := list (dict "name" "THALWEG_ROLLOUT_REVISION" "value" $revision) -}}
{{- with .pause }}{{ $env = append $env (dict "name" "THALWEG_ROLLOUT_PAUSE" "value" .) }}{{ end -}}
{{ toJson (dict "name" "rollout" "args" $args "env" $env) }}
{{- end -}}
{{- end }}

{{/*
The template of a pod that waits for the rollout and then runs steps in order: a dict of root, component, steps, and
optionally restartPolicy and pause. The last step is its container, and the others are init containers.
*/}}
{{- define "thalweg.stepsPod" -}}
{{- $root := .root -}}
{{- $apply := $root.Values.apply | default dict -}}
{{- $steps := .steps -}}
{{- with include "thalweg.rolloutStep" . }}{{ $steps = prepend $steps (fromJson .) }}{{ end -}}
{{- /* The suffix makes a new value out of an ID that has been used before. */ -}}
{{- $suffix := ternary (printf ".%d" (int $root.Release.Revision)) "" (not (empty $apply.confirmPlan)) -}}
{{- $hint := dict "name" "THALWEG_CONFIRM_HINT" "value" (printf "repeat the upgrade with apply.confirmPlan={}%s" $suffix) -}}
{{- $pod := dict -}}
{{- $earlier := list -}}
{{- range $number, $step := $steps -}}
{{- $command := dict "root" $root "args" .args "restartPolicy" $.restartPolicy "env" (.env | default (list $hint)) -}}
{{- if .readsDefinitions -}}
{{- $map := dict "name" (printf "%s-definitions" (include "thalweg.name" $root)) -}}
{{- $_ := set $command "mounts" (list (dict "name" "definitions" "mountPath" "/etc/thalweg-definitions") (dict "name" "tmp" "mountPath" "/tmp")) -}}
{{- $_ := set $command "volumes" (list (dict "name" "definitions" "configMap" $map) (dict "name" "tmp" "emptyDir" dict)) -}}
{{- $_ := set $command "env" (concat $command.env ($apply.env | default list)) -}}
{{- with $apply.secretName }}{{ $_ := set $command "envFrom" (list (dict "secretRef" (dict "name" .))) }}{{ end -}}
{{- end -}}
{{- $pod = include "thalweg.command" $command | fromYaml -}}
{{- if lt (add1 $number) (len $steps) }}{{ $earlier = append $earlier (set (first $pod.containers) "name" .name) }}{{ end -}}
{{- end -}}
{{- with $earlier }}{{ $_ := set $pod "initContainers" . }}{{ end -}}
metadata:
  labels: {{- include "thalweg.jobLabels" . | nindent 4 }}
  annotations:
    checksum/definitions: {{ list (include "thalweg.definitions" $root | b64enc) (($root.Values.merge).definitions | default dict) $apply.confirmPlan | compact | toYaml | sha256sum | quote }}
spec: {{- toYaml $pod | nindent 2 }}
{{- end }}
