{{- define "thalweg.backup" }}
{{- with .Values.backup }}
{{- $mounts := list }}
{{- $volumes := list }}
{{- if .claimName }}
{{- $mounts = list (dict "name" "backups" "mountPath" "/backups") }}
{{- $volumes = list (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" .claimName)) }}
{{- end }}
{{- $storage := list }}
{{- if .secretName }}{{ $storage = list (dict "secretRef" (dict "name" .secretName)) }}{{ end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "thalweg.name" $ }}-backup
  labels: {{- include "thalweg.labels" $ | nindent 4 }}
spec:
  schedule: {{ .schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels: {{- include "thalweg.jobLabels" (dict "root" $ "component" "backup") | nindent 12 }}
        spec:
          {{- $to := required "backup.schedule needs backup.to, the backup location" .to }}
          {{- if and (hasPrefix "/" $to) (not (and .claimName (regexMatch "^/backups(/|$)" $to))) }}
          {{- fail (printf "backup.to=%s is in the pod's own file system: use a directory under /backups, and set backup.claimName." $to) }}
          {{- end }}
          {{- $command := dict "root" $ "args" (list "backup" "create" $to) "envFrom" $storage "mounts" $mounts "volumes" $volumes }}
          {{- include "thalweg.command" (set $command "serviceAccount" (include "thalweg.serviceAccount" $)) | nindent 10 }}
{{- end }}
{{- end }}
{{- if .Values.backup.schedule }}
{{- include "thalweg.merged" (dict "root" . "key" "backup" "text" (include "thalweg.backup" .)) }}
{{- end }}
