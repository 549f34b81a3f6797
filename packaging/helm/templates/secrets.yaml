{{- /* Each Secret is created once. It outlives the release, as the volumes do. */}}
{{- $name := include "keelson.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $secrets := dict }}
{{- if and (eq .Values.mode "cluster") (not .Values.cluster.tokenSecret) }}
  {{- $_ := set $secrets "token" ((lookup "v1" "Secret" $namespace (print $name "-token")).data | default (dict "token" (randAlphaNum 52 | b64enc))) }}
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
  {{- $hosts = concat $hosts (list (printf "*.%s-peers.%s.svc" $name $namespace) "localhost") .Values.tls.dnsNames }}
  {{- range $suffix, $subject := dict "tls" (list (print $name "-server") $hosts) "client" (list "root" list) }}
    {{- $data := (lookup "v1" "Secret" $namespace (print $name "-" $suffix)).data }}
    {{- if not $data }}
      {{- $cert := genSignedCert (first $subject) (list "127.0.0.1") (last $subject) 3650 $ca }}
      {{- $data = dict "tls.crt" (b64enc $cert.Cert) "tls.key" (b64enc $cert.Key) "ca.crt" (b64enc $ca.Cert) }}
    {{- end }}
    {{- $_ := set $secrets $suffix $data }}
  {{- end }}
{{- end }}
{{- range $suffix, $data := $secrets }}
---
apiVersion: v1
kind: Secret
{{ include "keelson.metadata" (list $ (print "-" $suffix)) }}
  annotations: {helm.sh/resource-policy: keep}
type: {{ ternary "Opaque" "kubernetes.io/tls" (eq $suffix "token") }}
data: {{ toJson $data }}
{{- end }}
