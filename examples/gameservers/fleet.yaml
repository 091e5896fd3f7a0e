apiVersion: games.example.com/v1
kind: Fleet
metadata:
  name: duel
spec:
  replicas: 6
  maxSurge: 2
  maxUnavailable: 0
  minAvailable: 4
  template:
    spec:
      version: v1
