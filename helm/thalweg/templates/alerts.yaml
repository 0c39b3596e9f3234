{{- define "thalweg.alerts" }}
{{- $name := include "thalweg.name" . }}
{{- $selector := printf "{namespace=%q,job=\"%s-nodes\"}" .Release.Namespace $name }}
{{- /* Prometheus knows the nodes of this release by the names of their pods. */}}
{{- $text := .Files.Get "files/alerts.yaml" | replace "instance" "pod" | replace "docs/operations.md" .Values.alerts.page }}
{{- /* The chart knows how many nodes there should be, also before they have formed a cluster. */}}
{{- $text = $text | replace "(max(thalweg_peers_expected) + 1 or vector(1))" (.Values.replicas | toString) }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    {{- with .Values.alerts.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups:
    - name: {{ $name }}
      rules:
        {{- range (index (fromYaml $text).groups 0).rules }}
        {{- /* On one node, no shard can have the three replicas that streams get by default. */}}
        {{- if not (and (eq (int $.Values.replicas) 1) (eq .alert "ThalwegShardsUnderReplicated")) }}
        {{- $limited := regexReplaceAll "\\bthalweg_\\w+" .expr (printf "${0}%s" $selector) | replace "}{" "," }}
        {{- list (set . "expr" $limited) | toYaml | nindent 8 }}
        {{- end }}
        {{- end }}
{{- end }}
{{- if .Values.alerts.enabled }}
{{- if not .Values.serviceMonitor.enabled }}
{{- fail "alerts.enabled needs serviceMonitor.enabled: without metrics, the rules would report that all nodes are down." }}
{{- end }}
{{- include "thalweg.merged" (dict "root" . "key" "alerts" "text" (include "thalweg.alerts" .)) }}
{{- end }}
