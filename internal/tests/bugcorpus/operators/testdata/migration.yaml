apiVersion: v1
kind: ConfigMap
metadata: {name: orders-schema}
data: {SCHEMA_VERSION: "7"}
---
apiVersion: corpus.example.com/v1
kind: Migration
metadata: {name: orders}
spec: {image: "example.com/migrate:1", configMapName: orders-schema}
