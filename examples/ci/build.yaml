apiVersion: ci.example.com/v1
kind: Job
metadata:
  name: build
spec:
  timeout: 10m
  script: for step in 1 2 3 4 5 6; do echo "step $step" | tee -a steps; sleep 10; done
