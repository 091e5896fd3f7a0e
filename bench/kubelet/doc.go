// Command kubelet compares Keelson's node with the upstream kubelet, on the same containerd and in one run. Its script
// prepares the namespaces and the containerd that it needs. As root, on Debian or Ubuntu:
//
//	compat/conformance/build DIR kubelet
//	bench/kubelet/run -kubernetes DIR
//
// Keelson's node is examples/node, without a Service proxy. The upstream kubelet has its defaults, except for what a
// namespace withholds. Neither evicts pods for a full disk. Both are processes of their own, and talk over HTTPS to
// a Keelson control plane in this one.
//
// In each round, each of them in turn starts one pod, and then 100 pods at once. A pod has one container, whose image is
// present, and a service account token. The time runs from the first create request until the API server has all pods
// as Ready. The idle figures are taken over -idle, after the pods have run for half that time. An agent makes
// containerd work when it polls, so one row adds containerd's CPU time. Memory is the resident set size.
//
// The command prints the median over all rounds of each figure, and the median of the per-round ratios.
package main
