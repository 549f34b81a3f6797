# The image that `make image` builds, in your registry. Required.
image: ""
imagePullSecrets: []

# cluster:  a Raft cluster with a volume for each pod.
# database: pods without volumes, on PostgreSQL or MySQL.
# bucket:   one pod without a volume, which ships its changes to S3 and restores itself from there.
mode: cluster

# The number of pods. The mode bucket always has one.
replicas: 3

cluster:
  # Kubernetes rejects changes to these two. To grow the volumes, edit the PersistentVolumeClaims.
  size: 8Gi
  storageClass: ""
  # An existing Secret with the key `token`, from `keelson token`. By default, the chart creates one, except under helm template.
  tokenSecret: ""
  # To lower `replicas`, remove the members first, and set this to the present number of pods.
  shrinkFrom: 0

database:
  # A postgres:// or mysql:// URL without a password.
  url: ""
  # A Secret with files for the URL, such as the password and a CA. It is mounted at /etc/keelson/database.
  secret: ""

bucket:
  # s3://bucket/prefix, for this release alone.
  url: ""
  # A Secret with variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL_S3.
  # In every mode, it also applies to the S3 locations in settings.
  secret: ""

tls:
  # An existing Secret with tls.crt, tls.key and ca.crt, as from cert-manager. By default, the chart creates a CA,
  # a server certificate, and a client certificate for root. They are valid for ten years. It creates none under helm template.
  secret: ""
  # More names or IP addresses for the server certificate, when the chart creates it. A change issues a new one, from the same CA.
  dnsNames: []

# Keeps 24 hours of history, and takes daily snapshots if there are volumes or a settings.snapshot-dir. Both contain deleted Secrets.
# auto is true for a new release, and unchanged in an upgrade. false deletes the history.
protect: auto

# More flags of keelson, without the dashes, such as {auto-compaction-retention: 5m}.
settings: {}

monitoring:
  # A PodMonitor for the Prometheus operator.
  podMonitor: false
  # A PrometheusRule, and a ConfigMap for Grafana's sidecar. They cover all releases, so enable them in only one.
  alerts: false
  dashboard: false
  # Labels by which Prometheus selects the PodMonitor and the PrometheusRule.
  labels: {}

# Lets a drain evict one pod at a time. A Raft cluster of fewer than three members is down until that pod returns.
disruptionBudget: true

# keelson sizes its caches and budgets from the memory limit. All keys must fit into it.
resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 1Gi}

podAnnotations: {}
podLabels: {}
# fsGroup makes the volume and the Secrets accessible. OpenShift assigns the IDs itself, so set this to null there.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
priorityClassName: ""
serviceAccountName: ""
nodeSelector: {}
tolerations: []
# By default, the pods prefer different nodes and zones.
affinity: {}

extraEnv: []
extraVolumes: []
extraVolumeMounts: []
