// Command scheduler compares the scheduling throughput of Keelson and kube-scheduler, on the same machine and disk and
// in one run:
//
//	go -C bench run ./scheduler
//
// It requires Linux and takes half an hour on an otherwise idle machine. With -quick it takes a few minutes, and skips
// the memory measurement and the largest cluster. The kube-apiserver and kube-scheduler binaries are looked up in the
// directory given by -kubernetes, or in PATH; "-kubernetes none" skips them. To build them:
//
//	compat/conformance/build DIR kube-apiserver kube-scheduler
//
// # Clusters
//
// Both clusters store their data on disk and fsync every write. Keelson runs as one process: keelson.New with a
// DataDir, no controllers, and the scheduler in its default configuration. In the other cluster, kube-scheduler,
// kube-apiserver and etcd (its embed package, with default settings) each run as a separate process. kube-scheduler
// uses its default configuration with two changes. Its client rate limit (clientConnection.qps and burst) is lifted,
// because the default of 50 requests per second would dominate the result, and leader election is disabled, because
// there is only one instance.
//
// Nodes are ready Node objects without kubelets, spread over three zones. Their Leases are written once, and nothing
// checks that they are renewed. Pods have one container and no owner. Their grace period is 0, so preempted pods
// terminate immediately.
//
// # Rounds
//
// For both clusters, each round creates all its pods before it starts the scheduler, so that pod creation is not
// measured. The measured time runs from the first binding to the last, as seen by a watch on the API server, which
// excludes scheduler startup. Pods that are already bound when the first binding is observed are not counted; if that
// is all of them, startup is included. In preemption scenarios, the time starts with the first eviction.
//
// The scheduler is then stopped and the pods are deleted, except for those that preempted others, which stay to keep
// the cluster full. Both clusters run throughout and take turns, in an order that varies between rounds.
//
// The command prints the median over all rounds of each figure, and the median of the per-round ratios. The cpu figure
// is the CPU time per pod of all processes of a cluster. Memory is the resident set size of all processes after a
// garbage collection, with the scheduler running and all pods bound. For etcd, it includes the resident pages of its
// memory-mapped file.
package main
