# A comment after a rule names the bug that omits the rule.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: gateway-operator}
rules:
- {apiGroups: [corpus.example.com], resources: [gateways], verbs: [get, list, watch]}
- {apiGroups: [corpus.example.com], resources: [gateways/status, gateways/finalizers], verbs: [get, update]}
- {apiGroups: [""], resources: [services], verbs: [get, list, watch, create, update, delete]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]}
- {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [get, list, watch, create, update]}
- {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [delete]} # role-lacks-delete
