# Prometheus rules that keep the monitoring itself from failing unnoticed. Those for the cluster are in docs/alerts.yml.
groups:
- name: scrapes
  rules:
  - alert: TargetDown
    expr: up == 0
    for: 2m
    labels: {severity: warning}
    annotations: {summary: 'Prometheus cannot scrape {{ $labels.instance }}. Its page of targets shows the error.'}
  - alert: ClientCertificateExpiring
    # The bucket is that of 30 days.
    expr: sum without (instance, le) (increase(apiserver_client_certificate_expiration_seconds_bucket{le="2.592e+06"}[1h])) > 0
    labels: {severity: warning}
    annotations: {summary: 'A client certificate in use, such as that of Prometheus or an administrator, expires within 30 days.'}
