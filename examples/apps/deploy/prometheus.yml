# Scrapes members, agents and gateways. See docs/production.md. Paths are relative to this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml, scrape-alerts.yml]
scrape_configs:
# List every member, and no load balancer: only the member that runs the controllers reports problems, agents, units and sets.
- job_name: members
  scheme: https
  tls_config:
    ca_file: certificate-authority.pem
    cert_file: client-certificate.pem
    key_file: client-key.pem
  static_configs:
  - targets: ['member-1:6443', 'member-2:6443', 'member-3:6443']
- job_name: agents
  static_configs:
  - targets: ['agent-1:9464', 'agent-2:9464']
- job_name: gateways
  static_configs:
  - targets: ['gateway-1:9465', 'gateway-2:9465']
