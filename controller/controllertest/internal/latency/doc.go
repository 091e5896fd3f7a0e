// Package latency slows requests down to the pace of kube-apiserver, on which many envtest suites rely.
package latency

// Tested in controller/controllertest.
