{{- /*
Refuses upgrades that would report success and leave the cluster without majority, or change nothing. Makes no object.
*/}}
{{- $name := include "thalweg.name" . }}
{{- $namespace := .Release.Namespace }}
{{- range .Values.env }}
{{- if hasPrefix "THALWEG_" .name }}
{{- fail (printf "env: %s is a Thalweg setting. Set it in `config`, where it is validated. Instead of THALWEG_LOG, set logLevel." .name) }}
{{- end }}
{{- end }}
{{- $existing := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- if and .Release.IsUpgrade (not $existing) }}
{{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
{{- if eq (include "thalweg.selector" $ | fromYaml | toJson) (toJson .spec.selector.matchLabels) }}
{{- fail (printf "This upgrade would replace %s with %s, whose pods start with empty volumes: set fullnameOverride=%s." .metadata.name $name .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $existing .Values.persistence.storageClass }}
{{- range $existing.spec.volumeClaimTemplates }}
{{- $has := .spec.storageClassName | default "" }}
{{- if and (eq .metadata.name "data") (ne $has $.Values.persistence.storageClass) }}
{{- fail (printf "persistence.storageClass=%s: %s was installed with %s, and Kubernetes does not allow changing it. To use another class for new volumes, run `kubectl -n %s delete statefulset %s --cascade=orphan` and repeat this upgrade. The pods keep running. Then replace the volumes one at a time: see docs/operating/kubernetes.md, Another storage class." $.Values.persistence.storageClass $name (ternary (printf "the class %s" $has) "the default class" (ne $has "")) $namespace $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* A volume that is larger than requested does no harm, so NOTES.txt only reports that. */}}
{{- with include "thalweg.otherClaimSize" . }}
{{- $size := $.Values.persistence.size }}
{{- if lt (include "thalweg.bytes" . | int64) (include "thalweg.bytes" $size | int64) }}
{{- fail (printf "persistence.size=%s: new and replaced volumes of %s would still request %s, because Kubernetes does not allow changing a claim template. Run `kubectl -n %s delete statefulset %s --cascade=orphan` and repeat this upgrade. The pods keep running. To keep the size instead, set persistence.size=%s. See docs/operating/kubernetes.md, Growing the volumes." $size $name . $namespace $name .) }}
{{- end }}
{{- end }}
{{- if and (.Values.oidc).clientSecretName (not .Values.config.console_sso_issuer) }}
{{- fail "oidc.clientSecretName is for single sign-on: also set config.console_sso_issuer and config.console_sso_client_id." }}
{{- end }}
{{- if and $existing (not (.Values.encryption).secretName) (not (.Values.encryption).allowRemoval) }}
{{- range (index $existing.spec.template.spec.containers 0).env }}
{{- if eq .name "THALWEG_ENCRYPTION_KEY_FILE" }}
{{- fail "This upgrade would remove the encryption keys from the nodes, so encrypted streams could not be read or written. Set encryption.secretName as before. If `thalweg admin encryption status` shows that no stream needs a key from the file, set encryption.allowRemoval=true." }}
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
{{- fail (printf "During a rolling upgrade from tls.nodes=%s to %s, old and new nodes would reject each other's connections. Upgrade twice: first with tls.enabled=true,tls.nodes=optional, and then with this change once all pods are ready. See docs/operating/kubernetes.md, TLS between nodes." $running $wanted) }}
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
{{- fail (printf "During a rolling upgrade from the CA in the secret %s to the CA in %s, old and new nodes would reject each other's connections, because tls.nodes is required. Upgrade three times: with tls.nodes=optional alone, then with the new certificate too, and finally with tls.nodes=required. See docs/operating/kubernetes.md, Another authority." $old $new) }}
{{- end }}
{{- /* The rules above compare with the newest pods. Until an upgrade is complete, there are older ones too. */}}
{{- $status := $existing.status | default dict }}
{{- $isComplete := and (eq ($status.currentRevision | default "") ($status.updateRevision | default "")) (eq (int $status.observedGeneration) (int $existing.metadata.generation)) }}
{{- $isNext := or $isOther (and (ne $running $wanted) (ne $wanted "optional")) }}
{{- if and $isNext (not $isComplete) (dig "enabled" true (.Values.upgradeCheck | default dict)) }}
{{- fail (printf "The previous upgrade is not complete, so this TLS change would make some nodes reject each other's connections. Wait for `kubectl -n %s rollout status statefulset/%s`, and repeat this upgrade. If the previous upgrade cannot complete, roll it back with `helm -n %s rollback %s`." $namespace $name $namespace .Release.Name) }}
{{- end }}
{{- end }}
