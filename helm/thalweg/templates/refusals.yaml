{{- /*
Refuses upgrades that would report success and leave the cluster without majority, or change nothing. Makes no object.
*/}}
{{- $name := include "thalweg.name" . }}
{{- $namespace := .Release.Namespace }}
{{- range .Values.env }}
{{- if hasPrefix "THALWEG_" .name }}
{{- fail (printf "env: %s is a setting of the nodes. Set it in `config`, where it is checked; THALWEG_LOG is logLevel." .name) }}
{{- end }}
{{- end }}
{{- $existing := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- if and .Release.IsUpgrade (not $existing) }}
{{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
{{- if eq (include "thalweg.selector" $ | fromYaml | toJson) (toJson .spec.selector.matchLabels) }}
{{- fail (printf "This upgrade would replace %s by %s, whose pods start with empty volumes: set fullnameOverride=%s." .metadata.name $name .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $existing .Values.persistence.storageClass }}
{{- range $existing.spec.volumeClaimTemplates }}
{{- $has := .spec.storageClassName | default "" }}
{{- if and (eq .metadata.name "data") (ne $has $.Values.persistence.storageClass) }}
{{- fail (printf "persistence.storageClass=%s: %s was installed with %s, and Kubernetes does not let that change. For new volumes of another class, run `kubectl -n %s delete statefulset %s --cascade=orphan` and repeat this upgrade. All pods go on meanwhile. Then replace the volumes one after the other: see docs/operating/kubernetes.md, Another storage class." $.Values.persistence.storageClass $name (ternary (printf "the class %s" $has) "the default class" (ne $has "")) $namespace $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* A single node has no other that could refuse it. */}}
{{- if and $existing (gt (int $existing.spec.replicas) 1) }}
{{- $pod := $existing.spec.template.spec }}
{{- $running := "off" }}
{{- range (index $pod.containers 0).env }}
{{- if eq .name "THALWEG_TLS_NODES" }}{{ $running = .value }}{{ end }}
{{- end }}
{{- $wanted := ternary .Values.tls.nodes "off" .Values.tls.enabled }}
{{- if and (ne $running $wanted) (has "off" (list $running $wanted)) (has "required" (list $running $wanted)) }}
{{- fail (printf "The nodes would go from tls.nodes=%s to %s one after the other, and refuse each other meanwhile. Upgrade twice: first with tls.enabled=true,tls.nodes=optional, and when all pods are ready, with this change. See docs/operating/kubernetes.md, TLS between nodes." $running $wanted) }}
{{- end }}
{{- $old := "" }}
{{- range $pod.volumes }}
{{- if eq .name "tls" }}{{ $old = .secret.secretName }}{{ end }}
{{- end }}
{{- $new := include "thalweg.tlsSecret" . }}
{{- $isOther := false }}
{{- if and .Values.tls.enabled $old (ne $old $new) }}
{{- $authorities := list }}
{{- range $secret := list $old $new }}
{{- $text := dig "data" "ca.crt" "" (lookup "v1" "Secret" $namespace $secret | default dict) | b64dec | replace "\r" "" }}
{{- $authorities = append $authorities (regexFindAll "-----BEGIN [^-]+-----[^-]+" $text -1 | sortAlpha | uniq | join "" | nospace) }}
{{- end }}
{{- $isOther = or (ne (index $authorities 0) (index $authorities 1)) (not (index $authorities 0)) }}
{{- end }}
{{- if and $isOther (has "required" (list $running $wanted)) }}
{{- fail (printf "The nodes would change from the authority in the secret %s to that in %s one after the other, and refuse each other meanwhile, because tls.nodes is required. Upgrade three times: with tls.nodes=optional alone, then with the new certificate too, and last with tls.nodes=required. See docs/operating/kubernetes.md, Another authority." $old $new) }}
{{- end }}
{{- /* The rules above compare with the newest pods. Until an upgrade is complete, there are older ones too. */}}
{{- $status := $existing.status | default dict }}
{{- $isComplete := and (eq ($status.currentRevision | default "") ($status.updateRevision | default "")) (eq (int $status.observedGeneration) (int $existing.metadata.generation)) }}
{{- $isNext := or $isOther (and (ne $running $wanted) (ne $wanted "optional")) }}
{{- if and $isNext (not $isComplete) (dig "enabled" true (.Values.upgradeCheck | default dict)) }}
{{- fail (printf "The upgrade before this one is not complete, so some nodes would refuse the TLS of others. Wait for `kubectl -n %s rollout status statefulset/%s`, and repeat this upgrade. If that one cannot complete, take it back with `helm -n %s rollback %s`." $namespace $name $namespace .Release.Name) }}
{{- end }}
{{- end }}
