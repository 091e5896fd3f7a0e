apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: storefront, namespace: shop, labels: {app: storefront}}
spec:
  replicas: 4
  selector: {matchLabels: {app: storefront}}
  template:
    metadata: {labels: {app: storefront}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: storefront
          image: example.com/storefront:1.4
          command: [sh, -c, 'echo "<img src=x onerror=alert(1)>"; while :; do echo "GET /cart 200 $(date +%T)"; sleep 1; done']
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: catalog, namespace: shop, labels: {app: catalog}}
spec:
  replicas: 3
  selector: {matchLabels: {app: catalog}}
  template:
    metadata: {labels: {app: catalog}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: catalog
          image: example.com/catalog:1.4
          command: [sleep, '3600']
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: checkout, namespace: shop, labels: {app: checkout}}
spec:
  replicas: 1
  selector: {matchLabels: {app: checkout}}
  template:
    metadata: {labels: {app: checkout}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: checkout
          image: example.com/checkout:1.4
          command: [sh, -c, 'echo "cannot reach the database"; exit 1']
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: recommender, namespace: shop, labels: {app: recommender}}
spec:
  replicas: 1
  selector: {matchLabels: {app: recommender}}
  template:
    metadata: {labels: {app: recommender}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {kubernetes.io/hostname: node-2}
      containers:
        - name: recommender
          image: example.com/recommender:1.4
          command: [sleep, '3600']
          resources: {requests: {memory: 4Ti}}
---
apiVersion: v1
kind: Secret
metadata: {name: database, namespace: shop}
stringData: {password: swordfish}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: intern, namespace: shop}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: queues.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Queue, plural: queues}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
      additionalPrinterColumns: [{name: State, type: string, jsonPath: .status.state}]
---
apiVersion: example.com/v1
kind: Queue
metadata: {name: orders, namespace: shop}
status: {state: Active}
