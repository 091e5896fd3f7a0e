apiVersion: v1
kind: Secret
metadata:
  name: shop
stringData:
  PASSWORD: change-me
---
apiVersion: db.example.com/v1
kind: Database
metadata:
  name: shop
spec:
  ordered: true
  replicas: 3
  template:
    spec:
      secret: shop
      maxMemory: 100mb
      giveUpSeconds: 600
