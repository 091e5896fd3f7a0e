# The jobs that kubernetes-mixin expects. The test fills in the variables.
global: {scrape_interval: 2s, evaluation_interval: 2s}
rule_files: [rules.yml]
scrape_configs:
# One endpoint serves the whole control plane.
- &controlplane
  job_name: apiserver
  scheme: https
  authorization: &token {credentials: $TOKEN}
  tls_config: &ca {ca_file: ca.crt}
  static_configs: [{targets: ["$SERVER"]}]
  metric_relabel_configs: [{source_labels: [__name__], regex: "scheduler_.*|workqueue_.*", action: drop}]
- <<: *controlplane
  job_name: apiserver-slis
  metrics_path: /metrics/slis
- <<: *controlplane
  job_name: kube-scheduler
  metric_relabel_configs: [{source_labels: [__name__], regex: "(scheduler|process|go)_.*", action: keep}]
- <<: *controlplane
  job_name: kube-controller-manager
  metric_relabel_configs: [{source_labels: [__name__], regex: "(workqueue|process|go)_.*", action: keep}]

# As in kube-prometheus, a kubelet's certificate is not verified: it names the node, and the target is its address.
- &kubelet
  job_name: kubelet
  scheme: https
  authorization: *token
  tls_config: {insecure_skip_verify: true}
  kubernetes_sd_configs: [{role: node, api_server: "https://$SERVER", authorization: *token, tls_config: *ca}]
  relabel_configs:
  - {source_labels: [__metrics_path__], target_label: metrics_path}
  - {source_labels: [__meta_kubernetes_node_name], target_label: node}
  - {target_label: job, replacement: kubelet}
  honor_labels: true
  metric_relabel_configs: [{source_labels: [__name__], regex: "kubeproxy_.*", action: drop}]
- {<<: *kubelet, job_name: kubelet-cadvisor, metrics_path: /metrics/cadvisor}
- {<<: *kubelet, job_name: kubelet-probes, metrics_path: /metrics/probes}
- {<<: *kubelet, job_name: kubelet-slis, metrics_path: /metrics/slis}
# A node serves its proxy's metrics with the kubelet's.
- <<: *kubelet
  job_name: kube-proxy
  relabel_configs: []
  metric_relabel_configs: [{source_labels: [__name__], regex: "(kubeproxy|rest_client|process|go)_.*", action: keep}]
