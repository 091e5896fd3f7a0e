# Scenarios for TestExploreBuiltIn.
#
#   name          the controller under test
#   cluster       controllers that run beside it without faults; "nodes" simulates kubelets
#   given         objects that exist before it starts
#   steps         each applies an object, merges a patch into one, deletes one, or sleeps
#   ignore, skip  intended differences, and fault classes that do not apply, each with its reason
#   replays       faults that have shown a bug

- name: replicaset
  cluster: [nodes]
  steps:
  - apply: &replicaset
      apiVersion: apps/v1
      kind: ReplicaSet
      metadata: {name: web}
      spec:
        replicas: 2
        selector: &selector {matchLabels: {app: web}}
        template: &template
          metadata: {labels: {app: web}}
          spec: &podspec {nodeName: node, containers: [{name: c, image: "web:1", resources: {requests: {cpu: 100m}}}]}
  - {patch: ReplicaSet default/web, with: {spec: {replicas: 1}}}
  - delete: ReplicaSet default/web
  - apply: *replicaset

- name: replicationcontroller
  cluster: [nodes]
  steps:
  - apply: {apiVersion: v1, kind: ReplicationController, metadata: {name: web}, spec: {replicas: 1, template: *template}}
  - {patch: ReplicationController default/web, with: {spec: {replicas: 2}}}
  - {delete: ReplicationController default/web, policy: Background}

- name: deployment
  ignore: # the history has only the revisions that the controller has seen, and is not restored
  - [ReplicaSet default/web-76b7b6b99]
  - ["*", metadata.annotations.deployment.kubernetes.io/revision]
  cluster: [nodes, replicaset]
  steps:
  - apply: &deployment {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 1, selector: *selector, template: *template}}
  - {patch: Deployment default/web, with: &rollout {spec: {template: {spec: {containers: [{name: c, image: "web:2"}]}}}}}
  - delete: Deployment default/web

- name: statefulset
  ignore: # as in Kubernetes
  - [ControllerRevision default/web-64f8bdc45b] # the previous revision is history
  - [ControllerRevision, revision]
  - [PersistentVolumeClaim default/data-web-1, orphaned] # a claim whose pod was never created is kept until the set is deleted
  skip: [delete-owned] # a claim is not created again while its pod runs
  cluster: [nodes]
  steps:
  - apply:
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: web}
      spec:
        replicas: 2
        selector: *selector
        template: *template
        persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}
        volumeClaimTemplates: [{metadata: {name: data}, spec: &claimspec {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  - {patch: StatefulSet default/web, with: {spec: {replicas: 1}}}
  - {patch: StatefulSet default/web, with: *rollout}
  - delete: StatefulSet default/web

- name: daemonset
  ignore: [[ControllerRevision default/web-67f8f6fb97], [ControllerRevision, revision]] # the previous revision is history
  cluster: [nodes, scheduler]
  given:
  - &node {apiVersion: v1, kind: Node, metadata: {name: node, labels: {kubernetes.io/hostname: node}}, status: {capacity: {cpu: "4", memory: 8Gi, pods: "110"}}}
  steps:
  - apply:
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: web}
      spec: {selector: *selector, template: {metadata: {labels: {app: web}}, spec: &unbound {containers: [{name: c, image: "web:1"}]}}}
  - {patch: DaemonSet default/web, with: *rollout}
  - delete: DaemonSet default/web

- name: job
  ignore: # as in Kubernetes
  - [Job, status.failed] # a deleted pod counts as failed
  - [Pod, metadata.finalizers] # a pod that was released for a suspension, and then not deleted, is not tracked again
  cluster: [nodes]
  steps:
  - apply:
      apiVersion: batch/v1
      kind: Job
      metadata: {name: work}
      spec: &jobspec {template: {spec: {nodeName: node, restartPolicy: Never, containers: [{name: c, image: work}]}}}
  - {patch: Job default/work, with: {spec: {suspend: true}}}
  - {patch: Job default/work, with: {spec: {suspend: false}}}
  - {delete: Job default/work, policy: Background}

- name: cronjob
  steps:
  - apply: {apiVersion: batch/v1, kind: CronJob, metadata: {name: work}, spec: {schedule: "10 0 * * *", jobTemplate: {spec: *jobspec}}}
  - sleep: 15m
  - delete: CronJob default/work

- name: scheduler
  cluster: [nodes]
  steps:
  - apply: {apiVersion: v1, kind: Pod, metadata: {name: web}, spec: *unbound}
  - apply: *node
  - apply: {apiVersion: v1, kind: Pod, metadata: {name: second}, spec: *unbound}

- name: endpointslice
  replays: ["seed=0;stale@4:0", "seed=0;stale@4:2:update EndpointSlice default/web-*#2"]
  ignore: [[EndpointSlice, deleted]] # of two slices with the same endpoints, either may go
  cluster: [nodes]
  given:
  - &pod {apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: *podspec}
  - *node
  steps:
  - apply: &service {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {clusterIP: None, selector: {app: web}, ports: [{port: 80}]}}
  - delete: Pod default/web
  - delete: Service default/web
  - apply: *service

- name: garbage
  cluster: [fixture]
  given:
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: unrelated}}
  steps:
  - apply: {apiVersion: v1, kind: Secret, metadata: {name: stray, ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: gone, uid: "1"}]}}
  - apply: {apiVersion: v1, kind: Secret, metadata: {name: stray}}
  - {delete: ConfigMap default/unrelated, policy: Foreground}
  - {delete: Secret default/stray, policy: Orphan}

- name: namespace
  steps:
  - apply: &namespace {apiVersion: v1, kind: Namespace, metadata: {name: team}}
  - apply: &inside {apiVersion: v1, kind: ConfigMap, metadata: {namespace: team, name: a}}
  - delete: Namespace team
  - apply: *namespace
  - apply: *inside

- name: fixture
  cluster: [namespace]
  steps:
  - apply: *namespace
  - delete: ServiceAccount team/default

- name: nodelifecycle
  ignore:
  - [Pod, orphaned] # a taint that is gone before it is seen evicts nothing
  - [Pod, "status.conditions[DisruptionTarget]"] # known gap: Kubernetes resets it after two minutes if the pod was not deleted
  cluster: [nodes]
  given: [*node, *pod]
  steps:
  - {patch: Node node, with: {spec: {unschedulable: true}}}
  - {patch: Node node, with: {spec: {unschedulable: false, taints: [{key: broken, effect: NoExecute}]}}}
  - {patch: Node node, with: {spec: {taints: null}}}
  - apply: *pod

- name: podgc
  ignore: [[Pod, orphaned, status]] # a node that is back in time keeps its pods, even one that was just marked as failed
  given: [*node, *pod]
  steps:
  - delete: Node node
  - apply: *node
  - apply: *pod

- name: podautoscaler
  ignore: [[HorizontalPodAutoscaler, status.lastScaleTime]] # lost if the status write after scaling fails
  cluster: [nodes, replicaset]
  given: [*replicaset]
  steps:
  - apply:
      apiVersion: autoscaling/v2
      kind: HorizontalPodAutoscaler
      metadata: {name: web}
      spec: {scaleTargetRef: {apiVersion: apps/v1, kind: ReplicaSet, name: web}, maxReplicas: 3}
  - {patch: HorizontalPodAutoscaler default/web, with: {spec: {maxReplicas: 1}}}

- name: disruption
  cluster: [nodes, replicaset]
  given: [*replicaset]
  steps:
  - apply: {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web}, spec: {maxUnavailable: 1, selector: *selector}}
  - {patch: ReplicaSet default/web, with: {spec: {replicas: 3}}}
  - {patch: PodDisruptionBudget default/web, with: {spec: {maxUnavailable: 2}}}

- name: resourcequota
  steps:
  - apply: {apiVersion: v1, kind: ResourceQuota, metadata: {name: limits}, spec: {hard: {pods: "5", configmaps: "5"}}}
  - apply: *pod
  - apply: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}
  - delete: ConfigMap default/a

- name: clusterroleaggregation
  steps:
  - apply: {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: all}, aggregationRule: {clusterRoleSelectors: [*selector]}}
  - apply: {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: part, labels: {app: web}}, rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]}
  - delete: ClusterRole part

- name: accounttoken
  ignore: [[Secret, orphaned]] # a Secret that was not filled in yet belongs to the next account of its name
  steps:
  - apply: &account {apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
  - apply: &token {apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token, metadata: {name: robot, annotations: {kubernetes.io/service-account.name: robot}}}
  - delete: ServiceAccount default/robot
  - apply: *account

- name: bootstraptoken
  steps:
  - apply:
      apiVersion: v1
      kind: Secret
      type: bootstrap.kubernetes.io/token
      metadata: &bootstrap {namespace: kube-system, name: bootstrap-token-abcdef}
      stringData: {token-id: abcdef, token-secret: 0123456789abcdef, expiration: "1999-01-01T00:00:00Z"}
  - apply: &signing
      apiVersion: v1
      kind: Secret
      type: bootstrap.kubernetes.io/token
      metadata: *bootstrap
      stringData: {token-id: abcdef, token-secret: 0123456789abcdef, usage-bootstrap-signing: "true"}

- name: clusterinfo
  given:
  - {apiVersion: v1, kind: Namespace, metadata: {name: kube-public}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: kube-public, name: cluster-info}, data: {kubeconfig: one}}
  steps:
  - apply: *signing
  - {patch: ConfigMap kube-public/cluster-info, with: {data: {kubeconfig: two}}}
  - delete: Secret kube-system/bootstrap-token-abcdef

- name: certificate
  steps:
  - apply:
      apiVersion: certificates.k8s.io/v1
      kind: CertificateSigningRequest
      metadata: {name: ann}
      spec:
        signerName: kubernetes.io/kube-apiserver-client
        usages: [client auth]
        request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISU1IQUNBUUF3RGpFTU1Bb0dBMVVFQXd3RFlXNXVNRmt3RXdZSEtvWkl6ajBDQVFZSUtvWkl6ajBEQVFjRApRZ0FFTGFIVGpuaUw5WVBwM1hmYWpiN1JqMnZsUjNoR2tRTEczcW5jbjIwTXlRbXlzMFFDanpIYy8xa3Q3ZE9hCkxvY2dEQlRMSEhWRk84bUZ0cS9waW1TZUxxQUFNQW9HQ0NxR1NNNDlCQU1DQTBnQU1FVUNJUUNrcDdCUXV1eFYKOS9rNnpuYzNqOEpkdWhWZ01ka1RoWk1XN284K0MyNzluZ0lnTERpOU5EL1k3ZEZ5ektIMGNlUE1ZTXVuc1d0dgpPajR6TFV0SzEwVm9jQVU9Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=
  - {patch: CertificateSigningRequest ann approval, with: {status: {conditions: [{type: Approved, status: "True"}]}}}

- name: trustbundle
  steps:
  - apply: *namespace

- name: storagemigration
  skip: [error, outage, lost-reply] # a failed migration is not retried
  steps:
  - apply: {apiVersion: storagemigration.k8s.io/v1, kind: StorageVersionMigration, metadata: {name: maps}, spec: {resource: {group: "", resource: configmaps}}}

- name: servicerange
  steps:
  - apply: &range {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: more}, spec: {cidrs: [10.100.0.0/24]}}
  - delete: ServiceCIDR more
  - apply: *range

- name: nodeipam
  ignore: [[Node, spec.podCIDR, spec.podCIDRs]] # any free range is right, and the search starts over after a restart
  steps:
  - apply: *node
  - apply: {apiVersion: v1, kind: Node, metadata: {name: second}}
  - delete: Node node
  - apply: {apiVersion: v1, kind: Node, metadata: {name: third}}

- name: cloud
  cluster: [nodes]
  given: [*node]
  steps:
  - apply: &balanced {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: LoadBalancer, clusterIP: 10.96.0.9, ports: [{port: 80, nodePort: 30080}]}}
  - delete: Service default/web
  - apply: *balanced

- name: volumebinding
  steps:
  - apply: &claim {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: *claimspec}
  - apply: &volume {apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, csi: {driver: csitest.example.com, volumeHandle: disk}}}
  - sleep: 1m # or the claim could be deleted before it is bound
  - delete: PersistentVolumeClaim default/data

- name: volumeprotection
  cluster: [nodes]
  steps:
  - apply: *claim
  - sleep: 1m # until it has its finalizer, which admission adds in a whole cluster
  - apply: &user {apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {<<: *podspec, volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]}}
  - delete: PersistentVolumeClaim default/data
  - delete: Pod default/web

- name: volumeattachment
  cluster: [nodes, volumebinding]
  given: [*node, *claim, *volume]
  steps:
  - apply: *user
  - delete: Pod default/web
  - apply: *user

- name: ephemeralvolume
  cluster: [nodes]
  steps:
  - apply: &scratch {apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {<<: *podspec, volumes: [{name: data, ephemeral: {volumeClaimTemplate: {spec: *claimspec}}}]}}
  - delete: Pod default/web
  - apply: *scratch

- name: localvolume
  cluster: [volumebinding]
  given:
  - *node
  - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: local}, provisioner: local.keelson.dev, volumeBindingMode: WaitForFirstConsumer}
  steps:
  - apply: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, annotations: {volume.kubernetes.io/selected-node: node}}, spec: {<<: *claimspec, storageClassName: local}}
  - delete: PersistentVolumeClaim default/data

- name: volumedriver
  replays: ["seed=0;lag@1-2:PersistentVolume"]
  cluster: [volumebinding]
  given:
  - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: disks}, provisioner: csitest.example.com, allowVolumeExpansion: true}
  steps:
  - apply: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {<<: *claimspec, storageClassName: disks}}
  - {patch: PersistentVolumeClaim default/data, with: {spec: {resources: {requests: {storage: 2Gi}}}}}
  - delete: PersistentVolumeClaim default/data

- name: resourceclaim
  replays: ["seed=0;stale@1:0"]
  given:
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: gpu}, spec: {spec: &devices {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu}}]}}}}
  steps:
  - apply: &compute {apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {<<: *unbound, resourceClaims: [{name: gpu, resourceClaimTemplateName: gpu}]}}
  - delete: Pod default/web
  - apply: *compute

- name: devicetaint
  replays: ["seed=0;lag@2-3:Pod"]
  cluster: [nodes, resourceclaim]
  given:
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: gpu}, spec: *devices}
  steps:
  - {patch: ResourceClaim default/gpu status, with: {status: {allocation: {devices: {results: [{request: gpu, driver: gpu.example.com, pool: node, device: first}]}}}}}
  - apply: {apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {<<: *podspec, resourceClaims: [{name: gpu, resourceClaimName: gpu}]}}
  - apply: {apiVersion: resource.k8s.io/v1, kind: DeviceTaintRule, metadata: {name: hot}, spec: {deviceSelector: {driver: gpu.example.com}, taint: {key: hot, effect: NoExecute}}}
