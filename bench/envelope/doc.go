// Command envelope runs the largest cluster that Kubernetes supports, and compares its latencies with Kubernetes' service level objectives:
//
//	go -C bench run ./envelope
//	go -C bench run ./envelope -nodes 500 -pods 5000 -rounds 3 -kubernetes DIR
//
// It requires Linux. Keelson is one process with its defaults, on disk with fsync. With -kubernetes, the same work also runs on
// etcd, kube-apiserver, kube-controller-manager and kube-scheduler, without client rate limits or leader election. To build those:
//
//	compat/conformance/build DIR kube-apiserver kube-controller-manager kube-scheduler
//
// # Nodes
//
// Nodes are simulated in the command's own process, which is not measured. Each has its own certificate and HTTPS connection. It watches
// its Node and its pods, renews its Lease every 10 s, and writes its status every 5 minutes. It reports each pod as ready in one write, and
// deletes those that terminate. Unlike a kubelet, it writes no Events, requests no tokens, and watches no Services or ConfigMaps.
//
// # Steps
//
//   - nodes: the nodes register.
//   - pods: Deployments of 30 pods are created, 100 in each namespace, and their pods start.
//   - rest: only the nodes send requests, for a quarter of -hold.
//   - churn: for the time of -hold, -churn pods are created each second. Each is read and deleted when a watch has shown it to be ready.
//     The pods of a namespace are listed every 5 s, and all pods every minute.
//
// Latencies are those of the churn step, as the clients see them, and include the nodes' writes. Each figure is the median over the rounds,
// and each ratio the median of the rounds' ratios.
// Of fewer than 100 lists, the 99th percentile is the slowest. The command fails if a request or watch of the churn step fails, and not
// if an objective is missed.
package main
