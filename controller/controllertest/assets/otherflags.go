package main

// declareOthers declares the flags of kube-apiserver that are not implemented, each with the reason.
func declareOthers(o options) {
	o.accept("objects are kept in this process, not in etcd or a separate cache", `etcd-servers-overrides etcd-cafile
		etcd-certfile etcd-keyfile etcd-count-metric-poll-period etcd-db-metric-poll-interval etcd-healthcheck-timeout
		etcd-readycheck-timeout storage-backend storage-media-type storage-initialization-timeout watch-cache? watch-cache-sizes
		default-watch-cache-size delete-collection-workers lease-reuse-duration-seconds`)
	o.accept("it only changes the server's own log", `v vmodule logging-format log-flush-frequency log-json-info-buffer-size log-json-split-stream?
		log-text-info-buffer-size log-text-split-stream?`)
	o.accept("it only changes how the audit log is buffered and rotated", `audit-log-maxage audit-log-maxbackup audit-log-maxsize audit-log-mode
		audit-log-batch-buffer-size audit-log-batch-max-size audit-log-batch-max-wait audit-log-batch-throttle-burst audit-log-batch-throttle-enable?
		audit-log-batch-throttle-qps`)
	o.accept("it refines a setting that is not supported", `audit-log-truncate-max-batch-size audit-log-truncate-max-event-size
		audit-webhook-batch-buffer-size audit-webhook-batch-max-size audit-webhook-batch-max-wait audit-webhook-batch-throttle-burst
		audit-webhook-batch-throttle-enable? audit-webhook-batch-throttle-qps audit-webhook-initial-backoff audit-webhook-mode
		audit-webhook-truncate-enabled? audit-webhook-truncate-max-batch-size audit-webhook-truncate-max-event-size audit-webhook-version
		encryption-provider-config-automatic-reload? emulation-forward-compatible? runtime-config-emulation-forward-compatible?
		coordinated-leadership-lease-duration coordinated-leadership-renew-deadline coordinated-leadership-retry-period`)
	o.accept("it only tunes sockets and throughput", `http2-max-streams-per-connection max-connection-bytes-per-sec permit-address-sharing?
		permit-port-sharing?`)
	o.accept("the server is live at once, and closes all connections when it exits", `livez-grace-period shutdown-send-retry-after?
		shutdown-watch-termination-grace-period`)
	o.accept("Services are always resolved to their endpoints, since nothing routes cluster IPs", `enable-aggregator-routing?`)
	o.accept("there are no hidden metrics", `show-hidden-metrics-for-version`)
	o.accept("upstream ignores it for a single server", `apiserver-count kubelet-read-only-port kubelet-port`)

	o.only("emulated-version", "1.37", "kube=1.37")
	o.only("min-compatibility-version", "1.36", "kube=1.36")
	for name, value := range map[string]string{
		"service-account-lookup": "true", "aggregator-reject-forwarding-redirect": "true", "enable-logs-handler": "false",
		"audit-log-compress": "false", "audit-log-truncate-enabled": "false", "audit-log-format": "json", "audit-log-version": "audit.k8s.io/v1",
		"kubernetes-service-node-port": "0", insecurePort: "0",
	} {
		o.only(name, value)
	}

	o.reject("admission plugins have their default configuration", `admission-control-config-file`)
	o.reject("use --authorization-mode with Node, RBAC or Webhook", `authorization-config authorization-policy-file`)
	o.reject("use --audit-log-path", `audit-webhook-config-file`)
	o.reject("use --service-account-signing-key-file", `service-account-signing-endpoint`)
	o.reject("nothing is written to etcd", `encryption-provider-config`)
	o.reject("there are no peer API servers", `peer-advertise-ip peer-advertise-port peer-ca-file`)
	o.reject("the set of metrics is fixed", `allow-metric-labels allow-metric-labels-manifest disabled-metrics`)
	o.reject("Keelson has no such feature", `cors-allowed-origins debug-socket-path egress-selector-config-file tracing-config-file`)
}
