apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: shared}
provisioner: shares.example.com
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: results, namespace: default}
spec:
  storageClassName: shared
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Pod
metadata: {name: count, namespace: default}
spec:
  restartPolicy: Never
  containers:
  - name: count
    image: count
    command: [sh, -c, 'echo 42 > "$DIR/answer"']
    env: [{name: DIR, value: /results}]
    volumeMounts: [{name: results, mountPath: /results}]
  volumes:
  - {name: results, persistentVolumeClaim: {claimName: results}}
