apiVersion: v1
kind: Secret
metadata: {name: shop-settings}
stringData: {GREETING: hello}
---
apiVersion: corpus.example.com/v1
kind: Website
metadata: {name: shop}
spec:
  image: example.com/shop:1
  replicas: 2
  env: {CURRENCY: EUR, LOCALE: en, LOG_LEVEL: info, THEME: light}
  secretName: shop-settings
