apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gateway
rules:
  - apiGroups: [apps.example.com]
    resources: [apps, tracks, instances]
    verbs: [get, list, watch]
  - apiGroups: [apps.example.com]
    resources: [instances/keelson-dial]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: gateway
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: gateway}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: gateway}
