// Package controlplane starts the control planes that the commands of bench compare: Keelson, and kube-apiserver with etcd. Each runs in
// its own processes, with certificates from the same CA. The package reports the resource usage of these processes.
package controlplane
