{{- /* What the installation makes once and upgrades keep: keys, metrics token, authority and certificate. */ -}}
{{- $name := include "thalweg.name" . }}
{{- $makesKey := and (include "thalweg.auth" .) (not .Values.accessKey.secretName) }}
{{- $makesCertificate := and .Values.tls.enabled (not .Values.tls.secretName) (not .Values.tls.issuerRef) }}
{{- $missing := list }}
{{- if $makesKey }}{{ $missing = append $missing "accessKey.secretName" }}{{ end }}
{{- if $makesCertificate }}{{ $missing = append $missing "tls.secretName" }}{{ end }}
{{- range $value := list "sealing" "metricsToken" }}
{{- $given := get $.Values $value | default dict }}
{{- if and (dig "enabled" true $given) (not $given.secretName) }}
{{- $missing = append $missing (printf "%s.secretName (or %s.enabled=false)" $value $value) }}
{{- end }}
{{- end }}
{{- if $missing }}
{{- if not (include "thalweg.seesCluster" .) }}
{{- fail (printf "Helm cannot look up existing secrets in this mode (helm template, Argo CD, a dry run without --dry-run=server), so it would generate new ones each time. Create the secrets yourself, and set %s: see docs/operating/kubernetes.md, Secrets of your own." (join ", " $missing)) }}
{{- end }}
{{- end }}
{{- $sealingKey := printf "%s-sealing-key" $name }}
{{- if and (not (include "thalweg.sealingSecret" .)) (lookup "v1" "Secret" .Release.Namespace $sealingKey) }}
{{- fail (printf "The volumes are sealed with the secret %s, so sealing.enabled=false would keep the nodes from starting." $sealingKey) }}
{{- end }}
{{- if $makesKey }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (printf "%s-access-key" $name)).data | default dict }}
{{- $id := $kept.AWS_ACCESS_KEY_ID | default "" | b64dec | default (printf "TW%s" (randAlphaNum 18 | upper)) }}
{{- $secret := $kept.AWS_SECRET_ACCESS_KEY | default "" | b64dec | default (randAlphaNum 40) }}
{{- $credentials := printf "[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n" $id $secret }}
{{- $data := dict "AWS_ACCESS_KEY_ID" $id "AWS_SECRET_ACCESS_KEY" $secret "credentials" $credentials }}
{{- /* The volumes stay after an uninstallation, and their cluster knows this key. */}}
{{- include "thalweg.secret" (dict "root" . "name" "access-key" "kept" true "texts" $data) }}
{{- end }}
{{- if and (include "thalweg.sealingSecret" .) (not .Values.sealing.secretName) }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (printf "%s-sealing-key" $name)).data | default dict }}
{{- $keys := $kept.keys | default "" | b64dec | default (randAlphaNum 64) }}
{{- /* Without it, nodes cannot open their volumes, which stay after an uninstallation. */}}
{{- include "thalweg.secret" (dict "root" . "name" "sealing-key" "kept" true "texts" (dict "keys" $keys)) }}
{{- end }}
{{- if and (include "thalweg.metricsSecret" .) (not (.Values.metricsToken | default dict).secretName) }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (printf "%s-metrics-token" $name)).data | default dict }}
{{- $token := $kept.token | default "" | b64dec | default (randAlphaNum 40) }}
{{- /* The next installation under this name takes it again, so that monitoring goes on. */}}
{{- include "thalweg.secret" (dict "root" . "name" "metrics-token" "kept" true "texts" (dict "token" $token)) }}
{{- end }}
{{- if $makesCertificate }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (printf "%s-authority" $name)).data | default dict }}
{{- $authority := genCA $name 3650 }}
{{- if $kept }}{{ $authority = buildCustomCert (index $kept "tls.crt") (index $kept "tls.key") }}{{ end }}
{{- $names := include "thalweg.certificateNames" . }}
{{- $addresses := include "thalweg.certificateAddresses" . }}
{{- /*
The certificate stays as it is while it has the right names, until the first upgrade in another year. A secret that changes
without need is a conflict when another program than Helm applies the chart.
*/}}
{{- $made := printf "%s %s %s %s" $authority.Cert $names $addresses (now | date "2006") | sha256sum }}
{{- $last := lookup "v1" "Secret" .Release.Namespace (printf "%s-tls" $name) | default dict }}
{{- $texts := dict "ca.crt" $authority.Cert }}
{{- if eq $made (dig "metadata" "annotations" "thalweg/made-from" "" $last) }}
{{- $_ := set $texts "tls.crt" (index $last.data "tls.crt" | b64dec) }}
{{- $_ := set $texts "tls.key" (index $last.data "tls.key" | b64dec) }}
{{- else }}
{{- $signed := genSignedCert "thalweg-node" (fromJsonArray $addresses) (fromJsonArray $names) 3650 $authority }}
{{- $_ := set $texts "tls.crt" $signed.Cert }}
{{- $_ := set $texts "tls.key" $signed.Key }}
{{- end }}
{{- /* Only upgrades read the authority, to sign certificates. No pod has it. */}}
{{- $pair := dict "tls.crt" $authority.Cert "tls.key" $authority.Key }}
{{- include "thalweg.secret" (dict "root" . "name" "authority" "kept" true "type" "kubernetes.io/tls" "texts" $pair) }}
{{- include "thalweg.secret" (dict "root" . "name" "tls" "type" "kubernetes.io/tls" "texts" $texts "madeFrom" $made) }}
{{- end }}
{{- define "thalweg.secretObject" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "thalweg.name" .root }}-{{ .name }}
  labels: {{- include "thalweg.labels" .root | nindent 4 }}
  annotations:
    {{- if .kept }}
    helm.sh/resource-policy: keep
    {{- end }}
    {{- with .madeFrom }}
    thalweg/made-from: {{ . }}
    {{- end }}
type: {{ .type | default "Opaque" }}
data:
  {{- range $key, $text := .texts }}
  {{ $key }}: {{ $text | b64enc }}
  {{- end }}
{{- end }}
{{- /* A secret: a dict of root, the end of its name, its texts, perhaps a type, and whether it outlives the release. */}}
{{- define "thalweg.secret" }}
---
{{ include "thalweg.merged" (dict "root" .root "key" "secrets" "text" (include "thalweg.secretObject" .)) }}
{{- end }}
