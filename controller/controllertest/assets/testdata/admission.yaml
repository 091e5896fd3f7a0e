- name: defaults
  steps:
  - {do: GET /apis/rbac.authorization.k8s.io/v1/clusterroles/edit, has: [aggregationRule], lacks: [configmaps]}
  - {do: POST /api/v1/nodes, as: "system:node:n1,system:nodes", body: {metadata: {name: n1}}, code: 403}
  - {do: POST /api/v1/nodes, as: "system:node:n1,system:nodes,system:masters", body: {metadata: {name: n2}, status: {capacity: {cpu: 2, memory: 1Gi}}}, has: [node.kubernetes.io/not-ready]}
  - do: POST /api/v1/namespaces/default/pods
    body: {metadata: {name: p}, spec: {nodeName: n2, containers: [{name: c, image: "i:1", resources: {requests: {cpu: 1}}}], initContainers: [{name: i, image: "i:1", resources: {requests: {cpu: 1}}}]}}
    has: ['"tolerationSeconds":300', '"priority":0', IfNotPresent]
    lacks: [serviceAccountName]
  - do: PATCH /api/v1/namespaces/default/pods/p/resize?dryRun=All
    body: {spec: {containers: [{name: c, image: "i:1", resources: {requests: {cpu: 3}}}]}}
    code: 403
    has: ["node didn't have enough allocatable resources: cpu, requested: 3000, allocatable: 2000", NodeCapacity]
  - {do: "PATCH /api/v1/namespaces/default/pods/p/resize?dryRun=All", body: {spec: {containers: [{name: c, image: "i:1", resources: {requests: {cpu: 2}}}]}}}
  - &storageClass {do: POST /apis/storage.k8s.io/v1/storageclasses, body: {metadata: {name: fast, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}, provisioner: p}}
  - do: &claim POST /api/v1/namespaces/default/persistentvolumeclaims?dryRun=All
    body: &claimBody {metadata: {name: c}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
    has: [fast, pvc-protection]
  - &mutatingPolicy
    do: POST /apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicies
    body:
      metadata: {name: label}
      spec:
        reinvocationPolicy: Never
        matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]}
        mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: 'Object{metadata: Object.metadata{labels: {"mutated": "yes"}}}'}}]
  - &mutatingBinding {do: POST /apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicybindings, body: {metadata: {name: label}, spec: {policyName: label}}}
  - {do: "POST /api/v1/namespaces/default/secrets?dryRun=All", body: {metadata: {name: s}}, has: [mutated]}
  - &webhook
    do: POST /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations
    body:
      metadata: {name: down}
      webhooks:
      - {name: down.example.com, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {service: {namespace: default, name: absent}},
         rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [serviceaccounts]}]}
  - {do: "POST /api/v1/namespaces/default/serviceaccounts?dryRun=All", body: {metadata: {name: a}}, code: 500, has: [failed calling webhook]}

- name: disabled
  flags:
  - --disable-admission-plugins=ServiceAccount,MutatingAdmissionPolicy,MutatingAdmissionWebhook,ValidatingAdmissionWebhook,Priority,NamespaceLifecycle
  - --disable-admission-plugins=ResourceQuota,DefaultStorageClass,DefaultTolerationSeconds,TaintNodesByCondition,StorageObjectInUseProtection,PodSecurity,LimitRanger,RuntimeClass
  steps:
  - *storageClass
  - *mutatingPolicy
  - *mutatingBinding
  - *webhook
  - {do: POST /apis/networking.k8s.io/v1/ingressclasses, body: {metadata: {name: main, annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}, spec: {controller: example.com/c}}}
  - {do: POST /api/v1/namespaces, body: {metadata: {name: strict, labels: {pod-security.kubernetes.io/enforce: restricted}}}}
  - {do: POST /api/v1/namespaces/strict/resourcequotas, body: {metadata: {name: q}, spec: {hard: {pods: 0}}}}
  - {do: POST /api/v1/namespaces/strict/limitranges, body: {metadata: {name: l}, spec: {limits: [{type: Container, default: {cpu: 7}}]}}}
  - do: POST /apis/networking.k8s.io/v1/namespaces/default/ingresses?dryRun=All
    body: {metadata: {name: i}, spec: {defaultBackend: {service: {name: s, port: {number: 80}}}}}
    has: ['"ingressClassName":"main"']
  - do: POST /api/v1/namespaces/strict/pods
    body: {metadata: {name: p}, spec: {priorityClassName: absent, runtimeClassName: absent, containers: [{name: c, image: i}]}}
    lacks: [tolerations, '"priority"', '"cpu"']
  - {do: POST /api/v1/namespaces/absent/configmaps, body: {metadata: {name: c}}}
  - {do: POST /api/v1/nodes, body: {metadata: {name: n1}}, lacks: [taints]}
  - {do: *claim, body: *claimBody, lacks: [fast, pvc-protection]}
  - {do: POST /api/v1/namespaces/default/secrets, body: {metadata: {name: s}}, lacks: [mutated]}
  - {do: POST /api/v1/namespaces/default/serviceaccounts, body: {metadata: {name: a}}}

- name: enabled
  flags:
  - --disable-admission-plugins=
  - --enable-admission-plugins=OwnerReferencesPermissionEnforcement,NodeRestriction,MutatingAdmissionPolicy,AlwaysPullImages,DenyServiceExternalIPs,NamespaceAutoProvision
  - --enable-admission-plugins=ExtendedResourceToleration,LimitPodHardAntiAffinityTopology,PodNodeSelector,PodTolerationRestriction,AlwaysAdmit,NamespaceExists
  - --authorization-mode=Node,RBAC
  - --default-not-ready-toleration-seconds=11
  - --default-unreachable-toleration-seconds=12
  - --service-node-port-range=20000-20000
  steps:
  - {do: POST /api/v1/nodes, as: "system:node:n1,system:nodes", body: {metadata: {name: n1}}}
  - {do: POST /api/v1/nodes, as: "system:node:n1,system:nodes,system:masters", body: {metadata: {name: n2}}, code: 403, has: [is not allowed to modify node "n2"]}
  - {do: POST /api/v1/namespaces/default/pods, body: {metadata: {name: p}, spec: {containers: [{name: c, image: i}]}}, code: 403, has: [serviceaccount "default" not found]}
  - do: POST /api/v1/namespaces
    body:
      metadata:
        name: team
        annotations:
          scheduler.alpha.kubernetes.io/node-selector: zone=a
          scheduler.alpha.kubernetes.io/defaultTolerations: '[{"key":"team","operator":"Exists"}]'
  - {do: POST /api/v1/namespaces/team/serviceaccounts, body: {metadata: {name: default}}}
  - do: POST /api/v1/namespaces/team/pods?dryRun=All
    body: {metadata: {name: p}, spec: {containers: [{name: c, image: "i:1", resources: {limits: {cpu: 1, example.com/gpu: 1}}}]}}
    has: ['"imagePullPolicy":"Always"', kube-api-access-, '"nodeSelector":{"zone":"a"}', '"key":"team"', '"key":"example.com/gpu"', memory-pressure,
      'not-ready","operator":"Exists","tolerationSeconds":11', '"tolerationSeconds":12']
  - {do: POST /api/v1/namespaces/team/pods, body: {metadata: {name: p}, spec: {nodeSelector: {zone: b}, containers: [{name: c, image: i}]}}, code: 403, has: [conflicts with its namespace]}
  - do: POST /api/v1/namespaces/team/pods
    body: {metadata: {name: p}, spec: {containers: [{name: c, image: i}], affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}}}}
    code: 403
    has: [has TopologyKey zone but only key kubernetes.io/hostname is allowed]
  - {do: POST /api/v1/namespaces/default/services, body: {metadata: {name: s}, spec: {externalIPs: [192.0.2.1], ports: [{port: 80}]}}, code: 403, has: [Use of external IPs is denied]}
  - {do: POST /api/v1/namespaces/default/services, body: {metadata: {name: s}, spec: {type: NodePort, ports: [{port: 80, nodePort: 30001}]}}, code: 422, has: [20000-20000]}
  - {do: POST /api/v1/namespaces/default/services, body: {metadata: {name: s}, spec: {type: NodePort, ports: [{port: 80}]}}, has: ['"nodePort":20000']}
  - {do: POST /api/v1/namespaces/new/configmaps, body: {metadata: {name: c}}}
  - {do: GET /api/v1/namespaces/new}
  - do: POST /apis/rbac.authorization.k8s.io/v1/clusterroles
    body:
      metadata: {name: operator}
      rules:
      - {apiGroups: [""], resources: [configmaps], verbs: [create, patch]}
      - {apiGroups: [apps], resources: [deployments/finalizers], verbs: [update]}
  - do: POST /apis/rbac.authorization.k8s.io/v1/clusterrolebindings
    body: {metadata: {name: operator}, roleRef: {kind: ClusterRole, name: operator}, subjects: [{kind: User, name: operator}]}
  - do: &create POST /api/v1/namespaces/new/configmaps?dryRun=All
    as: operator
    body: {metadata: {name: d, ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: o, uid: "1", blockOwnerDeletion: true}]}}
  - {do: *create, as: operator, body: {metadata: {name: d, ownerReferences: [{apiVersion: v1, kind: Secret, name: o, uid: "1"}]}}}
  - do: *create
    as: operator
    body: {metadata: {name: d, ownerReferences: [{apiVersion: v1, kind: Secret, name: o, uid: "1", blockOwnerDeletion: true}]}}
    code: 403
    has: ["cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on: , "]
  - do: *create
    as: operator
    body: &unknownOwner {metadata: {name: d, ownerReferences: [{apiVersion: example.com/v1, kind: Thing, name: o, uid: "1", blockOwnerDeletion: true}]}}
    code: 403
    has: ['cannot find RESTMapping for APIVersion example.com/v1 Kind Thing: no matches for kind "Thing" in version "example.com/v1"']
  - {do: *create, body: *unknownOwner}
  - {do: PATCH /api/v1/namespaces/new/configmaps/c, as: operator, body: {data: {a: b}}}
  - do: PATCH /api/v1/namespaces/new/configmaps/c
    as: operator
    body: {metadata: {ownerReferences: [{apiVersion: v1, kind: Secret, name: o, uid: "1"}]}}
    code: 403
    has: [cannot set an ownerRef on a resource you can't delete]
  - do: POST /apis/rbac.authorization.k8s.io/v1/namespaces/new/rolebindings
    body: {metadata: {name: tenant}, roleRef: {kind: ClusterRole, name: cluster-admin}, subjects: [{kind: User, name: tenant}]}
  - {do: "PATCH /api/v1/namespaces/new?dryRun=All", as: tenant, body: {metadata: {ownerReferences: [{apiVersion: v1, kind: Node, name: o, uid: "1"}]}}}
