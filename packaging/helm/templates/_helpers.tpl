{{/* The name of the Service, and the beginning of all other names. */}}
{{- define "keelson.name" -}}
{{ ternary .Release.Name (print .Release.Name "-keelson") (contains "keelson" .Release.Name) }}
{{- end }}

{{- define "keelson.selector" -}}
app.kubernetes.io/name: keelson
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "keelson.labels" -}}
{{ include "keelson.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* Takes the root context and the end of the name. More labels may follow it. */}}
{{- define "keelson.metadata" -}}
{{- $root := first . -}}
metadata:
  name: {{ include "keelson.name" $root }}{{ last . }}
  namespace: {{ quote $root.Release.Namespace }}
  labels:
    {{- include "keelson.labels" $root | nindent 4 }}
{{- end }}

{{/* The parts of database.url that select the data. */}}
{{- define "keelson.database" -}}
{{- $url := .Values.database.url -}}
{{- /* Without a name, PostgreSQL uses the user's database. */ -}}
{{ if regexMatch "^postgres(ql)?://[^/?]*/?([?]|$)" $url }}{{ regexFind "[^/]*@" (regexReplaceAll "[?].*" $url "") }}
{{- range regexFindAll "[?&]user=[^&]*" $url -1 }}{{ substr 6 -1 . }}@{{ end }}{{ end -}}
{{ regexReplaceAll "^[a-z]+://([^/?]*@)?|[?].*" $url "" }}
{{- range regexFindAll "[?&](schema|dbname|database|host|port|socket|hostaddr|service|servicefile)=[^&]*" $url -1 }} {{ substr 1 -1 . }}{{ end }}
{{- end }}

{{- define "keelson.databaseType" -}}
{{ ternary "PostgreSQL" "MySQL" (hasPrefix "postgres" .Values.database.url) }}
{{- end }}

{{/* The checks that the schema cannot make, or cannot explain. */}}
{{- define "keelson.check" -}}
{{- $name := include "keelson.name" . }}
{{- if gt (len $name) 52 }}
  {{- fail (printf "the name %s is too long for a StatefulSet: choose a shorter release name" $name) }}
{{- end }}
{{- if contains "." $name }}
  {{- fail (printf "%s cannot be the name of a Service: choose a release name without dots" $name) }}
{{- end }}
{{- if not .Values.image }}
  {{- fail "image is missing: set it to the image that make image builds, in your registry" }}
{{- end }}
{{- /* Helm drops a key without a value, along with its default, and the schema then does not see it. */}}
{{- if not .Values.mode }}
  {{- fail "mode is empty: set it to cluster, database or bucket" }}
{{- else if and (not .Values.replicas) (ne .Values.mode "bucket") }}
  {{- fail "replicas is empty: set it to the number of pods" }}
{{- end }}
{{- range $mode := list "database" "bucket" }}
  {{- $url := (get $.Values $mode).url }}
  {{- if and (eq $.Values.mode $mode) (not $url) }}
    {{- fail (printf "mode=%s needs %s.url" $mode $mode) }}
  {{- else if and (ne $.Values.mode $mode) $url }}
    {{- fail (printf "%s.url has no effect with mode=%s: set mode=%s, or remove it" $mode $.Values.mode $mode) }}
  {{- end }}
{{- end }}
{{- include "keelson.checkUnused" . }}
{{- /* An unescaped password may contain any delimiter. The schema has no patterns for the URLs, since its errors quote the value. */}}
{{- $password := "://.*:.*@|[?&]((ssl)?password|scram_(client|server)_key|oauth_client_secret)=" }}
{{- if regexMatch $password (regexReplaceAll "([?&]user=[^&@]*)@([^&@/:]*(&|$))" .Values.database.url "${1}${2}") }}
  {{- fail "database.url has a password, which everybody who may read pods would see: put it into database.secret. Write any other @ after a colon as %40" }}
{{- else if not (regexMatch "^$|^(postgres|postgresql|mysql|mariadb)://" .Values.database.url) }}
  {{- fail "database.url must begin with postgres:// or mysql://" }}
{{- end }}
{{- $credentials := "://[^/]*(@|:.*@)|://.*[?&](?i)[^&=]*(secret|password|token|access.?key)[^&=]*=" }}
{{- if regexMatch $credentials .Values.bucket.url }}
  {{- fail "bucket.url has credentials, which everybody who may read pods would see: put them into bucket.secret" }}
{{- else if not (regexMatch "^$|^s3://[^/]+" .Values.bucket.url) }}
  {{- fail "bucket.url must have the form s3://bucket/prefix" }}
{{- end }}
{{- range $mode := list "database" "bucket" }}
  {{- if regexMatch "[?&][^&=]*%" (get $.Values $mode).url }}
    {{- fail (printf "%s.url has a percent-encoded parameter name, which could hide a password from this check, but not from those who may read pods: write the name in plain letters" $mode) }}
  {{- end }}
{{- end }}
{{- range $flag, $value := .Values.settings }}
  {{- if regexMatch "^(name|data-dir|datastore|listen-(client|metrics|peer)-urls|initial-.*|join|cluster-size|client-cert-auth|(token|cert|key|trusted-ca)-file)$" $flag }}
    {{- fail (printf "settings.%s: the chart sets this flag itself" $flag) }}
  {{- else if and (eq $.Values.mode "bucket") (has $flag (list "continuous-backup" "restore-if-empty")) }}
    {{- fail (printf "settings.%s: the chart sets this flag itself" $flag) }}
  {{- else if eq $flag "force-new-cluster" }}
    {{- fail "settings.force-new-cluster would make each pod a cluster of its own" }}
  {{- else if regexMatch $credentials (toString $value) }}
    {{- fail (printf "settings.%s has credentials, which everybody who may read pods would see: pass them from a Secret with extraEnv" $flag) }}
  {{- end }}
{{- end }}
{{- with (lookup "v1" "ConfigMap" .Release.Namespace $name).data }}
  {{- if ne .mode $.Values.mode }}
    {{- fail (printf "this release has mode=%s, and mode=%s would start without its data: install another release, and migrate the data" .mode $.Values.mode) }}
  {{- end }}
  {{- if and .bucket (ne (toString .bucket) (trimSuffix "/" $.Values.bucket.url)) }}
    {{- fail (printf "the data is in %s, and the pod would start without it: keep bucket.url, or delete the ConfigMap %s if the new location has the data" .bucket $name) }}
  {{- end }}
  {{- if and (hasKey . "bucketEndpoint") (ne (toString .bucketEndpoint) (include "keelson.bucketEndpoint" $)) }}
    {{- fail (printf "the data is at %s, and the pod would start without it: keep settings.snapshot-s3-endpoint, or delete the ConfigMap %s if the new location has the data" (.bucketEndpoint | default "the default S3 endpoint") $name) }}
  {{- end }}
  {{- $database := include "keelson.database" $ }}
  {{- if not .databaseFormat }}{{/* an older chart did not record these parameters */}}
    {{- $database = regexReplaceAll " (hostaddr|service|servicefile)=[^ ]*" $database "" }}
  {{- end }}
  {{- if and (or .database .databaseFormat) (ne (toString .database) $database) }}
    {{- fail (printf "the data is in %s, and the pods would start without it: keep database.url, or delete the ConfigMap %s if the new location has the data" .database $name) }}
  {{- end }}
  {{- if and .databaseType (ne .databaseType (include "keelson.databaseType" $)) }}
    {{- fail (printf "the data is in %s, and the pods would start without it: keep database.url, or delete the ConfigMap %s if the new location has the data" .databaseType $name) }}
  {{- end }}
  {{- if and .tlsSecret (not $.Values.tls.secret) (ne (toString .tlsSecret) (print $name "-tls")) }}
    {{- fail (printf "the pods use the Secret %s, and the chart's CA would lock out their clients: keep tls.secret, or first remove the key tlsSecret from the ConfigMap %s" .tlsSecret $name) }}
  {{- end }}
  {{- if and (eq .mode "cluster") .tokenSecret (not $.Values.cluster.tokenSecret) (ne (toString .tokenSecret) (print $name "-token")) }}
    {{- fail (printf "the pods use the Secret %s, and a pod with the chart's token could not reach the other members: keep cluster.tokenSecret, or set it to %s-token" .tokenSecret $name) }}
  {{- end }}
  {{- $pods := int .replicas }}
  {{- if and (eq .mode "cluster") (gt $pods (int $.Values.replicas)) (ne $pods (int $.Values.cluster.shrinkFrom)) }}
    {{- fail (printf "an earlier install or upgrade, even a failed one, set replicas=%d, and dropping members would cost fault tolerance or the quorum: set replicas=%d, or remove the last members if etcdctl lists them, and then set cluster.shrinkFrom=%d" $pods $pods $pods) }}
  {{- else if and $.Values.cluster.shrinkFrom (lt $pods (int $.Values.replicas)) }}
    {{- fail "cluster.shrinkFrom is left over, and would let a later upgrade drop members unchecked: set it to 0" }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Refuses a value that differs from its default, and would have no effect. */}}
{{- define "keelson.checkUnused" }}
{{- $v := .Values }}
{{- $unused := dict }}
{{- $mode := print "with mode=" $v.mode }}
{{- range $key, $value := $v.cluster }}
  {{- if and $value (ne $v.mode "cluster") (ne (print $key "=" $value) "size=8Gi") }}{{ $unused = set $unused (print "cluster." $key) $mode }}{{ end }}
{{- end }}
{{- if and $v.database.secret (ne $v.mode "database") }}{{ $unused = set $unused "database.secret" $mode }}{{ end }}
{{- if and (eq $v.mode "bucket") (not (has (int $v.replicas) (list 0 1 3))) }}{{ $unused = set $unused "replicas" $mode }}{{ end }}
{{- if and $v.tls.dnsNames $v.tls.secret }}{{ $unused = set $unused "tls.dnsNames" "with tls.secret" }}{{ end }}
{{- if and $v.monitoring.labels (not (or $v.monitoring.podMonitor $v.monitoring.alerts)) }}
  {{- $unused = set $unused "monitoring.labels" "without monitoring.podMonitor or monitoring.alerts" }}
{{- end }}
{{- range $label, $value := include "keelson.selector" . | fromYaml }}
  {{- if ne (get ($v.podLabels | default dict) $label | default $value) $value }}
    {{- $unused = set $unused (print "podLabels." $label) "because the chart sets this label" }}
  {{- end }}
{{- end }}
{{- range $name, $reason := $unused }}{{ fail (printf "%s has no effect %s: remove it" $name $reason) }}{{ end }}
{{- end }}

{{- define "keelson.bucketEndpoint" }}
{{- get (.Values.settings | default dict) "snapshot-s3-endpoint" | default "" | toString | trimSuffix "/" }}
{{- end }}

{{/* "true", "false" if that was chosen, or nothing for a release that has never had the value. */}}
{{- define "keelson.protect" }}
{{- $before := (lookup "v1" "ConfigMap" .Release.Namespace (include "keelson.name" .)).data }}
{{- if kindIs "bool" .Values.protect }}{{ .Values.protect }}
{{- else if $before }}{{ get $before "protect" }}
{{- else if .Release.IsInstall }}true
{{- end }}
{{- end }}

{{/* The value settings, with the defaults of protect, as JSON. */}}
{{- define "keelson.settings" }}
{{- $own := .Values.settings | default dict }}
{{- $all := dict }}
{{- $protect := include "keelson.protect" . }}
{{- if eq $protect "true" }}
  {{- $all = dict "history-retention" "24h" }}
  {{- if and (or (eq .Values.mode "cluster") (hasKey $own "snapshot-dir")) (ne (get $own "snapshot-schedule" | toString) "none") }}
    {{- $all = set $all "snapshot-schedule" "@daily" }}
    {{- $all = set $all "snapshot-dir" "/var/lib/keelson/snapshots" }}
    {{- $all = set $all "snapshot-retention" (ternary "7" "3" (hasKey $own "snapshot-dir")) }}
  {{- end }}
  {{- $readable := or (not (hasKey $own "backup-encrypt-to")) (hasKey $own "backup-identity-file") }}
  {{- if and $readable (ne .Values.mode "bucket") (or (hasKey $all "snapshot-dir") (ne (get $own "continuous-backup" | default "none") "none")) }}
    {{- $all = set $all "restore-if-empty" true }}
  {{- end }}
{{- else if eq $protect "false" }}
  {{- $all = dict "history-retention" "0" "snapshot-schedule" "none" }}
{{- end }}
{{- $all = set $all "compact-early" true }}
{{- if eq .Values.mode "bucket" }}
  {{- $all = set $all "continuous-backup-max-lag" "1m" }}
{{- end }}
{{- range $flag, $value := $own }}{{ $all = set $all $flag $value }}{{ end }}
{{- toJson $all }}
{{- end }}
