apiVersion: sandboxes.example.com/v1
kind: Pool
metadata:
  name: python
spec:
  spare: {units: 2, max: 100}
  template:
    spec:
      image: python:3.13-alpine
      idleSeconds: 10
      script: date >>files/starts; exec python3 -m http.server --bind 127.0.0.1 --directory files $PORT
