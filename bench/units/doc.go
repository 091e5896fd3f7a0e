// Command units compares how long a unit of package container and a pod on Keelson's kubelet take to start, on the same runtime and in
// one run. By default both are processes. bench/README.md has the command for containerd.
//
// In each round, each of the two in turn gets a new control plane that syncs every write to disk, and starts -starts containers, one
// after another and after one that is not counted. They never run together, because a kubelet removes sandboxes that it does not know.
// The agent and the kubelet are in this process, and talk to the control plane over HTTPS.
//
// Both go through the scheduler, and have the same command and the same image, which is present. The pod has no service account token.
// The time runs from the create request until a watch shows the unit as available or the pod as Running. Either means that the container
// has started.
//
// The command prints the median and the 90th percentile of all starts. A ratio above 1 means that the unit is faster.
package main
