apiVersion: v1
kind: Service
{{ include "keelson.metadata" (list . "") }}
spec:
  ports: [{name: client, port: 2379, targetPort: client}]
  selector:
    {{- include "keelson.selector" . | nindent 4 }}
{{- if ne .Values.mode "database" }}
---
apiVersion: v1
kind: Service
{{ include "keelson.metadata" (list . "-peers") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # members must find each other to become ready
  ports: [{name: peer, port: 2380}]
  selector:
    {{- include "keelson.selector" . | nindent 4 }}
{{- end }}
