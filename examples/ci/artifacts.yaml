# These jobs need curl, and "ci server --artifacts 127.0.0.1:8080".
apiVersion: ci.example.com/v1
kind: Job
metadata:
  name: upload
spec:
  artifacts: true
  script: |
    echo "built by upload" >report.txt
    echo "Authorization: Bearer $(cat "$KEELSON_TOKEN_DIR/artifacts")" | curl -fsS -H @- -T report.txt http://127.0.0.1:8080/report.txt
---
apiVersion: ci.example.com/v1
kind: Job
metadata:
  name: download
spec:
  artifacts: true
  retries: 3 # until the upload has finished
  script: |
    echo "Authorization: Bearer $(cat "$KEELSON_TOKEN_DIR/artifacts")" | curl -fsS -H @- http://127.0.0.1:8080/report.txt
