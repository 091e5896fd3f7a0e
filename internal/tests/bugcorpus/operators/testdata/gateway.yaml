apiVersion: corpus.example.com/v1
kind: Gateway
metadata: {name: front}
spec: {port: 80}
