# Every namespaced built-in kind that no controller creates, and the cases that are hard to restore.
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {text: "two\nlines\u202e\n", empty: ""}, binaryData: {b: AP8=}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: empty}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: early}, data: {a: b}}
- {apiVersion: v1, kind: Secret, metadata: {name: password}, stringData: {password: correct horse}}
- {apiVersion: v1, kind: Secret, metadata: {name: token, annotations: {kubernetes.io/service-account.name: robot}}, type: kubernetes.io/service-account-token}
- {apiVersion: v1, kind: Event, metadata: {name: noise}, involvedObject: {namespace: shop}}
- {apiVersion: v1, kind: LimitRange, metadata: {name: limits}, spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 9Gi}}]}}
- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Service, metadata: {name: fixed}, spec: {type: NodePort, clusterIP: 10.96.0.7, selector: {app: web}, ports: [{port: 80, nodePort: 30007}]}}
- {apiVersion: v1, kind: Service, metadata: {name: outside}, spec: {clusterIP: None, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Endpoints, metadata: {name: outside}, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: manual}, addressType: IPv4, endpoints: [{addresses: [192.0.2.2]}], ports: [{port: 80}]}
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data-db-0}, spec: &claim {storageClassName: kept, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
- apiVersion: v1
  kind: PodTemplate
  metadata: {name: template}
  template: {spec: &pod {containers: [{name: c, image: app}]}}
- {apiVersion: v1, kind: Pod, metadata: {name: pinned}, spec: {nodeName: node-1, terminationGracePeriodSeconds: 0, containers: [{name: c, image: app}]}}
- {apiVersion: v1, kind: Pod, metadata: {name: scheduled}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: app}]}}
- apiVersion: v1
  kind: Pod
  metadata: {name: awkward, labels: {hash: a, tenant: b}}
  spec:
    <<: *pod
    volumes: [{name: tmp, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}]
    resourceClaims: [{name: gpu, resourceClaimTemplateName: gpu}]
    topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {}, matchLabelKeys: [hash]}]
    affinity:
      podAffinity:
        requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: {matchExpressions: [{key: app, operator: Exists}]}, matchLabelKeys: [hash]}]
      podAntiAffinity:
        preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: zone, labelSelector: {}, mismatchLabelKeys: [tenant]}}]
- {apiVersion: v1, kind: ReplicationController, metadata: {name: old}, spec: {replicas: 1, template: {metadata: {labels: {app: old}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: bare}, spec: {selector: {matchLabels: {app: bare}}, template: {metadata: {labels: {app: bare}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent}, spec: {selector: {matchLabels: {app: agent}}, template: {metadata: {labels: {app: agent}}, spec: *pod}}}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: db}
  spec: {selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: *pod}, volumeClaimTemplates: [{metadata: {name: data}, spec: *claim}]}
- {apiVersion: batch/v1, kind: Job, metadata: {name: running}, spec: &job {template: {spec: {<<: *pod, restartPolicy: Never}}}}
- {apiVersion: batch/v1, kind: Job, metadata: {name: named, labels: {job-name: mine, a: b}}, spec: {<<: *job, suspend: true}}
- {apiVersion: batch/v1, kind: Job, metadata: {name: inherits}, spec: {suspend: true, template: {metadata: {labels: {a: b}}, spec: {<<: *pod, restartPolicy: Never}}}}
- {apiVersion: batch/v1, kind: CronJob, metadata: {name: nightly}, spec: {schedule: "0 3 * * *", suspend: true, jobTemplate: {spec: *job}}}
- {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: web}, spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}}
- {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: lock}, spec: {holderIdentity: a}}
- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}, spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}}
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}, policyTypes: [Ingress]}}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: all}, spec: {minAvailable: 50%, selector: {}}}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: "read:pods"}, rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: robot}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "read:pods"}
  subjects: [{kind: ServiceAccount, name: robot}]
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: shared}, spec: &devices {devices: {requests: [{name: a, exactly: {deviceClassName: gpu}}]}}}
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: gpu}, spec: {spec: *devices}}
- {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: fast}, storageClassName: fast, capacity: 1Ti}
- {apiVersion: test.keelson.io/v1, kind: Ship, metadata: {name: argo}, spec: {crew: 9007199254740993}}
- {apiVersion: test.keelson.io/v1, kind: Ship, metadata: {name: boat}, spec: {crew: 2}}
- {apiVersion: test.keelson.io/v1, kind: Event, metadata: {name: launch}, spec: {day: 1}, status: {phase: Done}}
- {apiVersion: v1, kind: ResourceQuota, metadata: {name: few}, spec: {hard: {count/cronjobs.batch: "5"}}}
