{{/* The pod of all modes. */}}
{{- define "keelson.pod" -}}
{{- $name := include "keelson.name" . -}}
{{- $peers := printf "%s-peers.%s.svc" $name .Release.Namespace -}}
{{- $mode := .Values.mode -}}
metadata:
  labels:
    {{- merge (include "keelson.selector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 4 }}
  annotations: {{ toJson .Values.podAnnotations }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false # a Service named keelson would set KEELSON_ variables
  {{- /* Without a volume, a stop waits a minute for a bucket that is away. */}}
  terminationGracePeriodSeconds: {{ ternary 120 60 (eq $mode "bucket") }}
  {{- range $field := list "imagePullSecrets" "priorityClassName" "serviceAccountName" "nodeSelector" "tolerations" "affinity" }}
  {{- with get $.Values $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  securityContext: {{ toJson .Values.podSecurityContext }}
  {{- if not .Values.affinity }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
      - weight: 100
        podAffinityTerm:
          topologyKey: {{ . }}
          labelSelector: {matchLabels: {{ include "keelson.selector" $ | fromYaml | toJson }}}
      {{- end }}
  {{- end }}
  containers:
  - name: keelson
    image: {{ quote .Values.image }}
    args:
    - --name=$(POD_NAME)
    - --listen-client-urls=https://0.0.0.0:2379,unix:///run/keelson/keelson.sock
    - --listen-metrics-urls=http://0.0.0.0:2381
    - --cert-file=/etc/keelson/tls/tls.crt
    - --key-file=/etc/keelson/tls/tls.key
    - --trusted-ca-file=/etc/keelson/tls/ca.crt
    - --client-cert-auth
    {{- if eq $mode "cluster" }}
    - --data-dir=/var/lib/keelson/data
    - --advertise-client-urls=https://$(POD_NAME).{{ $peers }}:2379
    - --listen-peer-urls=https://0.0.0.0:2380
    - --initial-advertise-peer-urls=https://$(POD_NAME).{{ $peers }}:2380
    - --token-file=/etc/keelson/token/token
    - --join=https://{{ $peers }}:2380
    - --cluster-size=$(REPLICAS)
    {{- else }}
    - --advertise-client-urls=https://{{ $name }}.{{ .Release.Namespace }}.svc:2379
    {{- end }}
    {{- if eq $mode "database" }}
    - {{ print "--datastore=" .Values.database.url | quote }}
    {{- else if eq $mode "bucket" }}
    - --data-dir=/var/lib/keelson/data
    - {{ print "--continuous-backup=" .Values.bucket.url | quote }}
    - --restore-if-empty
    {{- end }}
    {{- range $flag, $value := include "keelson.settings" . | fromJson }}
    {{- /* toJson keeps a large number from becoming 1e+09. */}}
    - {{ printf "--%s=%s" $flag (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
    {{- end }}
    env:
    - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: ETCDCTL_ENDPOINTS, value: "unix:///run/keelson/keelson.sock"} # for kubectl exec
    {{- if eq $mode "cluster" }}
    # It comes from the ConfigMap, so that scaling does not restart the members.
    - {name: REPLICAS, valueFrom: {configMapKeyRef: {name: {{ $name }}, key: replicas}}}
    {{- end }}
    {{- range .Values.extraEnv }}
    - {{ toJson . }}
    {{- end }}
    {{- if .Values.bucket.secret }}
    envFrom: [{secretRef: {name: {{ quote .Values.bucket.secret }}}}]
    {{- end }}
    ports:
    - {name: client, containerPort: 2379}
    - {name: metrics, containerPort: 2381}
    {{- if eq $mode "cluster" }}
    - {name: peer, containerPort: 2380}
    {{- end }}
    # A start may wait for the other members, or restore much data, and a restart would not help.
    startupProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 2, timeoutSeconds: 6, failureThreshold: 3600}
    livenessProbe: {httpGet: {path: /livez, port: metrics}, timeoutSeconds: 6, failureThreshold: 6}
    readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 5, timeoutSeconds: 6}
    resources: {{ toJson .Values.resources }}
    securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
    volumeMounts:
    - {name: data, mountPath: /var/lib/keelson}
    - {name: run, mountPath: /run/keelson}
    - {name: tmp, mountPath: /tmp}
    - {name: tls, mountPath: /etc/keelson/tls, readOnly: true}
    {{- if eq $mode "cluster" }}
    - {name: token, mountPath: /etc/keelson/token, readOnly: true}
    {{- else if and (eq $mode "database") .Values.database.secret }}
    - {name: database, mountPath: /etc/keelson/database, readOnly: true}
    {{- end }}
    {{- range .Values.extraVolumeMounts }}
    - {{ toJson . }}
    {{- end }}
  volumes:
  - {name: run, emptyDir: {}}
  - {name: tmp, emptyDir: {}}
  - {name: tls, secret: {secretName: {{ .Values.tls.secret | default (print $name "-tls") | quote }}, defaultMode: 288}} # 0440
  {{- if eq $mode "cluster" }}
  - {name: token, secret: {secretName: {{ .Values.cluster.tokenSecret | default (print $name "-token") | quote }}, defaultMode: 288}}
  {{- else }}
  - {name: data, emptyDir: {}}
  {{- end }}
  {{- if and (eq $mode "database") .Values.database.secret }}
  - {name: database, secret: {secretName: {{ quote .Values.database.secret }}, defaultMode: 288}}
  {{- end }}
  {{- range .Values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
