apiVersion: corpus.example.com/v1
kind: Alias
metadata: {name: www}
spec: {target: shop.example.com}
