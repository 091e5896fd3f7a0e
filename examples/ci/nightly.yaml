apiVersion: ci.example.com/v1
kind: Schedule
metadata:
  name: nightly
spec:
  cron: "30 3 * * *"
  zone: Europe/Berlin
  concurrencyPolicy: Forbid
  successfulRunsHistoryLimit: 7
  failedRunsHistoryLimit: 7
  array:
    completions: 4
    replicas: 2
    template:
      spec:
        script: echo "shard $CI_INDEX"
