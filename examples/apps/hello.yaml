apiVersion: apps.example.com/v1
kind: App
metadata:
  name: hello
spec:
  script: echo one >index.html; exec python3 -m http.server --bind 127.0.0.1 $PORT
  canary:
    script: echo two >index.html; exec python3 -m http.server --bind 127.0.0.1 $PORT
    percent: 20
  maxInstances: 3
  concurrency: 10
  idleSeconds: 10
