{{- /* The directory monitoring is a link to packaging/monitoring. */}}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "keelson.metadata" (list . "") }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "keelson.selector" . | nindent 6 }}
  podMetricsEndpoints:
  - port: metrics
    relabelings: # etcd's alerts select by job, and keelson's group by cluster
    - {action: replace, targetLabel: job, replacement: keelson-etcd}
    - {action: replace, targetLabel: cluster, replacement: {{ printf "%s/%s" .Release.Namespace .Release.Name | quote }}}
    - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_name], separator: /}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "keelson.metadata" (list . "") }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- .Files.Get "monitoring/alerts.yaml" | required "monitoring/alerts.yaml is missing: copy the chart with helm package" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
{{ include "keelson.metadata" (list . "-dashboard") }}
    grafana_dashboard: "1"
data:
  keelson.json: {{ .Files.Get "monitoring/dashboard.json" | required "monitoring/dashboard.json is missing: copy the chart with helm package" | toJson }}
{{- end }}
