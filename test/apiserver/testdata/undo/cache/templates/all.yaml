{{- define "labels" }}{app.kubernetes.io/version: "{{ .Values.tag }}", helm.sh/chart: "cache-{{ .Values.tag }}"}{{ end }}
apiVersion: apps/v1
kind: Deployment
metadata: {name: cache, labels: {{ include "labels" . }}}
spec:
  selector: {matchLabels: {app: cache}}
  template:
    metadata: {labels: {app: cache}, annotations: {checksum/config: "{{ sha256sum .Values.tag }}"}}
    spec: {containers: [{name: cache, image: "cache:{{ .Values.tag }}"}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: cache, labels: {{ include "labels" . }}}
{{- range until (int (.Values.shards | default 12)) }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: "shard-{{ . }}", labels: {{ include "labels" $ }}}
{{- end }}
{{- if .Values.hook }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: hook, annotations: {helm.sh/hook: "pre-install,pre-upgrade,post-delete", helm.sh/hook-delete-policy: hook-succeeded}}
{{- end }}
