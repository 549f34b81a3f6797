apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {team: shop}}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1.28", env: [{name: MODE, value: live}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, labels: {team: shop}}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, labels: {team: shop}}
data: {mode: live, text: "several\nlines\n"}
---
apiVersion: v1
kind: Secret
metadata: {name: password, labels: {team: shop}}
data: {password: Y29ycmVjdCBob3JzZQ==}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, labels: {team: shop}}
spec:
  serviceName: db
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: postgres}]}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: db, labels: {team: shop}}
spec: {clusterIP: None, selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: test.keelson.io/v1
kind: Ship
metadata: {name: argo}
spec: {masts: 1}
