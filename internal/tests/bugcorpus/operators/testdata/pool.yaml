apiVersion: corpus.example.com/v1
kind: Pool
metadata: {name: workers}
spec: {image: "example.com/worker:1", replicas: 2}
