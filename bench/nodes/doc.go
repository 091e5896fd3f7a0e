// Command nodes compares the cost of a Keelson cluster of simulated nodes with that of kwok, on one machine and in one
// run:
//
//	go -C bench run ./nodes -stages KWOK/kustomize/stage
//
// KWOK is the absolute path of a checkout of github.com/kubernetes-sigs/kwok at v0.8.0.
//
// It requires Linux and takes several minutes. The Kubernetes binaries are looked up in the directory given by
// -kubernetes, or in PATH, and kwok is compiled for the run. "-kubernetes none" skips both. To build the Kubernetes
// binaries:
//
//	compat/conformance/build DIR kube-apiserver kube-controller-manager kube-scheduler
//
// # Clusters
//
// Keelson runs as one process: keelson.New with a DataDir, all controllers, the scheduler and controllertest.NewNodes.
// In the other cluster, etcd, kube-apiserver, kube-controller-manager, kube-scheduler and kwok each run as a separate
// process, with default settings except that client rate limits and leader election are disabled. Both clusters store
// their data on disk and fsync every write. Nodes renew their Leases, and pods become ready as soon as they are
// running.
//
// # Rounds
//
// Each round starts fresh clusters, one at a time, in an order that varies between rounds. It creates nodes and then
// Deployments, and each phase ends when all its objects are ready. The command prints the median over all rounds of
// each figure, and the median of the per-round ratios.
//
// CPU time is the total for all processes of a cluster, from the creation of the first node, and is the most reliable
// figure on a shared machine. Memory is the resident set size when all pods are ready, without a forced garbage
// collection.
package main
