# A plain Kubernetes manifest: nothing in it is special to Keelson, except that the image is one that the quickstart
# itself knows how to run.
apiVersion: v1
kind: Namespace
metadata:
  name: quickstart
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: web
  namespace: quickstart
data:
  greeting: hello
  page.txt: |
    Served from a ConfigMap that is mounted as a file.
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: quickstart
spec:
  replicas: 3
  selector:
    matchLabels:
      app: web
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app: web
    spec:
      terminationGracePeriodSeconds: 15
      tolerations: # move within a second when a node is lost, instead of the usual five minutes
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 1}
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 1}
      containers:
        - name: server
          image: quickstart/server:v1
          ports:
            - name: http
              containerPort: 8080
          env:
            - name: GREETING
              valueFrom:
                configMapKeyRef: {name: web, key: greeting}
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          volumeMounts:
            - name: pages
              mountPath: /etc/quickstart
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 1
            timeoutSeconds: 10 # as long as a client waits: on a busy machine, all servers are slow at once
          livenessProbe:
            httpGet: {path: /live, port: http}
            periodSeconds: 2
            timeoutSeconds: 10
          resources:
            requests: {cpu: 50m, memory: 32Mi}
      volumes:
        - name: pages
          configMap:
            name: web
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: quickstart
spec:
  type: ClusterIP
  selector:
    app: web
  ports:
    - name: http
      port: 8080
      targetPort: http
