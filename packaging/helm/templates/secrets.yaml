{{- /* Each Secret is created once, except that the server certificate follows tls.dnsNames. It outlives the release, as the volumes do. */}}
{{- $name := include "keelson.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $secrets := dict }}
{{- $dnsNames := join "," .Values.tls.dnsNames }}
{{- if and (eq .Values.mode "cluster") (not .Values.cluster.tokenSecret) }}
  {{- $old := (lookup "v1" "Secret" $namespace (print $name "-token")).data }}
  {{- if and (not $old) (eq (dig "data" "mode" "" (lookup "v1" "ConfigMap" $namespace $name)) "cluster") }}
    {{- fail (printf "the Secret %s-token is missing, and a pod with a new token could not reach the other members: restore it, or set cluster.tokenSecret. To start empty, delete the volumes and the ConfigMap %s" $name $name) }}
  {{- end }}
  {{- $_ := set $secrets "token" ($old | default (dict "token" (randAlphaNum 52 | b64enc))) }}
{{- end }}
{{- if not .Values.tls.secret }}
  {{- $old := (lookup "v1" "Secret" $namespace (print $name "-ca")).data }}
  {{- $ca := "" }}
  {{- if $old }}
    {{- $ca = buildCustomCert (get $old "tls.crt") (get $old "tls.key") }}
  {{- else if (lookup "v1" "Secret" $namespace (print $name "-tls")).data }}
    {{- fail (printf "the Secret %s-ca is missing, and a new CA would lock out all clients: restore it, or set tls.secret=%s-tls" $name $name) }}
  {{- else }}
    {{- $ca = genCA (print $name "-ca") 3650 }}
  {{- end }}
  {{- $_ := set $secrets "ca" (dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key)) }}
  {{- $hosts := list $name (printf "%s.%s" $name $namespace) (printf "%s.%s.svc" $name $namespace) (printf "%s.%s.svc.cluster.local" $name $namespace) }}
  {{- $hosts = concat $hosts (list (printf "*.%s-peers.%s.svc" $name $namespace) "localhost") }}
  {{- $ips := list "127.0.0.1" }}
  {{- range .Values.tls.dnsNames }}
    {{- if regexMatch "^[0-9.]+$|:" . }}{{ $ips = append $ips . }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
  {{- end }}
  {{- range $suffix, $subject := dict "tls" (list (print $name "-server") $ips $hosts) "client" (list "root" (list "127.0.0.1") list) }}
    {{- $secret := lookup "v1" "Secret" $namespace (print $name "-" $suffix) }}
    {{- $data := $secret.data | default dict }}
    {{- if or (not $data) (and (eq $suffix "tls") (ne $dnsNames (dig "metadata" "annotations" "keelson/dns-names" "" $secret))) }}
      {{- $cert := genSignedCert (first $subject) (index $subject 1) (last $subject) 3650 $ca }}
      {{- $data = dict "tls.crt" (b64enc $cert.Cert) "tls.key" (b64enc $cert.Key) "ca.crt" (get $data "ca.crt" | default (b64enc $ca.Cert)) }}
    {{- end }}
    {{- $_ := set $secrets $suffix $data }}
  {{- end }}
{{- end }}
{{- /* Offline, lookup finds nothing, so every run would replace the keys. Online, even an empty list has a kind. */}}
{{- if and $secrets (not (lookup "v1" "Secret" $namespace (print $name "-ca"))) (not (lookup "v1" "Secret" $namespace "")) }}
# The chart has no access to the cluster, as with helm template or Argo CD, so it leaves out the Secrets that it would generate.
# The pods do not start without them: set tls.secret{{ if eq .Values.mode "cluster" }} and cluster.tokenSecret{{ end }},
# or create the Secrets once. See "Argo CD and helm template" in docs/kubernetes/helm.md.
  {{- $secrets = dict }}
{{- end }}
{{- range $suffix, $data := $secrets }}
---
apiVersion: v1
kind: Secret
{{ include "keelson.metadata" (list $ (print "-" $suffix)) }}
  annotations:
    helm.sh/resource-policy: keep
    {{- if eq $suffix "tls" }}
    keelson/dns-names: {{ quote $dnsNames }}
    {{- end }}
type: {{ ternary "Opaque" "kubernetes.io/tls" (eq $suffix "token") }}
data: {{ toJson $data }}
{{- end }}
