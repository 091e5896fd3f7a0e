# As in config/crd/bases, there is no spec.conversion.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: pools.example.com
spec:
  group: example.com
  names: {kind: Pool, plural: pools}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: false
    schema:
      openAPIV3Schema: {type: object, properties: {size: {type: integer}}}
  - name: v2
    served: true
    storage: true
    schema:
      openAPIV3Schema: {type: object, properties: {replicas: {type: integer}}}
