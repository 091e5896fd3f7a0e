// Package prometheus has a real Prometheus discover and scrape a cluster, with the permissions that kube-prometheus gives it
// and the configuration in prometheus.yml. The script run installs Prometheus and runs the test.
//
// With -manifests, the absolute path of kube-prometheus' directory of that name, it also evaluates kubernetes-mixin's rules,
// without their waiting periods, and checks that the metrics that its rules and dashboards use exist. There is no
// kube-state-metrics or node exporter, so alerts on their metrics cannot fire. With -runtime, the socket of .ci/containerd, one
// node runs real containers, and cAdvisor's metrics are checked too.
package prometheus
