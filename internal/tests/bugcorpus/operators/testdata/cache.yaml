apiVersion: corpus.example.com/v1
kind: Cache
metadata: {name: sessions}
spec: {replicas: 2}
