apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {team: blog}}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: blog, image: blog}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: theme, labels: {team: blog}}
data: {color: red}
