apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: gpu}
spec:
  selectors:
  - cel: {expression: 'device.driver == "gpu.example.com"'}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: rack-1-gpus}
spec:
  driver: gpu.example.com
  nodeName: rack-1
  pool: {name: rack-1, generation: 1, resourceSliceCount: 1}
  devices:
  - {name: gpu-0, attributes: {memory: {int: 24}}}
  - {name: gpu-1, attributes: {memory: {int: 80}}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: large-gpu, namespace: default}
spec:
  spec:
    devices:
      requests:
      - name: gpu
        exactly:
          deviceClassName: gpu
          selectors:
          - cel: {expression: 'device.attributes["gpu.example.com"].memory >= 40'}
---
apiVersion: v1
kind: Pod
metadata: {name: train, namespace: default}
spec:
  restartPolicy: Never
  resourceClaims:
  - {name: gpu, resourceClaimTemplateName: large-gpu}
  containers:
  - name: train
    image: train
    command: [sh, -c, 'test "$GPU" = gpu-1']
    resources: {claims: [{name: gpu}]}
