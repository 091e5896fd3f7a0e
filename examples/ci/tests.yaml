apiVersion: ci.example.com/v1
kind: Array
metadata:
  name: tests
spec:
  completions: 20
  replicas: 2
  maxFailedIndexes: 3
  template:
    spec:
      retries: 1
      script: echo "shard $CI_INDEX"; sleep 1
