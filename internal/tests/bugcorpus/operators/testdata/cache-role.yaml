# A comment after a rule names the bug that omits the rule.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: cache-operator}
rules:
- {apiGroups: [corpus.example.com], resources: [caches], verbs: [get, list, watch]}
- {apiGroups: [corpus.example.com], resources: [caches/status, caches/finalizers], verbs: [get, update]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, watch, create, update]}
- {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch, create, update]}
- {apiGroups: [""], resources: [pods], verbs: [list, watch]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]} # role-lacks-events
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, create, delete]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, watch]} # role-lacks-watch
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [update]} # role-lacks-rare-update
- {apiGroups: [rbac.authorization.k8s.io], resources: [roles], verbs: [get, list, watch, create, update, delete]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]} # role-escalates
