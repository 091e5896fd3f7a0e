apiVersion: example.com/v1
kind: Job
metadata: {name: hello}
spec: {script: echo hello world}
