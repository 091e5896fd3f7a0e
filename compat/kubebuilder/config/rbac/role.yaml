apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: manager-role
rules:
- {apiGroups: [example.com], resources: [caches], verbs: [list, watch]}
- {apiGroups: [example.com], resources: [caches/status, caches/finalizers], verbs: [update]}
- {apiGroups: [apps], resources: [deployments], verbs: [list, watch, create, update, delete]}
