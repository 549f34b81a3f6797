{{- include "keelson.check" . }}
{{- $replicas := ternary 1 (int .Values.replicas) (eq .Values.mode "bucket") }}
apiVersion: v1
kind: ConfigMap
{{ include "keelson.metadata" (list . "") }}
{{- if eq .Values.mode "cluster" }}
  annotations: {helm.sh/resource-policy: keep} # it describes the volumes, which outlive the release
{{- end }}
data:
  mode: {{ .Values.mode }}
  protect: {{ include "keelson.protect" . | quote }}
  {{- with .Values.bucket.url }}
  bucket: {{ trimSuffix "/" . | quote }}
  bucketEndpoint: {{ include "keelson.bucketEndpoint" $ | quote }}
  {{- end }}
  {{- if .Values.database.url }}
  database: {{ include "keelson.database" . | quote }}
  databaseFormat: "2"
  databaseType: {{ include "keelson.databaseType" . }}
  {{- end }}
  {{- with .Values.tls.secret }}
  tlsSecret: {{ quote . }}
  {{- end }}
  {{- with .Values.cluster.tokenSecret }}
  tokenSecret: {{ quote . }}
  {{- end }}
  replicas: {{ quote $replicas }}
---
apiVersion: apps/v1
{{- /* A Deployment could run two pods on one bucket; a StatefulSet never does. */}}
kind: {{ ternary "Deployment" "StatefulSet" (eq .Values.mode "database") }}
{{ include "keelson.metadata" (list . "") }}
spec:
  replicas: {{ $replicas }}
  selector:
    matchLabels:
      {{- include "keelson.selector" . | nindent 6 }}
  {{- if eq .Values.mode "database" }}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  {{- else }}
  serviceName: {{ include "keelson.name" . }}-peers
  podManagementPolicy: Parallel # no member is ready before a majority runs
  {{- end }}
  {{- if eq .Values.mode "cluster" }}
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: {{ .Values.cluster.size }}}}
      {{- with .Values.cluster.storageClass }}
      storageClassName: {{ quote . }}
      {{- end }}
  {{- end }}
  template:
    {{- include "keelson.pod" . | nindent 4 }}
{{- if .Values.disruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "keelson.metadata" (list . "") }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "keelson.selector" . | nindent 6 }}
{{- end }}
