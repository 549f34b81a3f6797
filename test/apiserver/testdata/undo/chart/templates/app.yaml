apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec: {containers: [{name: app, image: "app:{{ .Values.tag }}", env: [{name: "ONLY_{{ .Values.tag }}", value: "on"}]}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: "only-{{ .Values.tag }}"}
data: {a: b}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: app}
rules: [{apiGroups: [""], resources: [configmaps], resourceNames: ["only-{{ .Values.tag }}"], verbs: [get]}]
