// Node joins this machine to a remote Keelson cluster as a node, and runs until it is interrupted:
//
//	go run ./examples/orchestrator --machines --listen 0.0.0.0:6443 --data-dir ./cluster
//	go run ./examples/orchestrator token create node --kubeconfig ./cluster/kubeconfig >token
//	go run ./examples/node --token-file ./token   # on each other machine
//
// Pods run as host processes, or as containers with --runtime unix:///run/containerd/containerd.sock. With --cni
// /etc/cni/net.d, which requires root, pods get IP addresses that are reachable from all nodes. With --services,
// Services are reachable from this machine.
//
// A new container node uses port 10250, /var/lib/kubelet and /var/log/pods, unless another kubelet has them or
// --standard-layout=false is given.
//
// A restart with the same --data-dir needs no token. Pods keep running when the command exits.
package main

import (
	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/clustercli"
	"github.com/keelson-dev/keelson/runtime/process"
)

func main() {
	process.Main() // lets the node supervise pods; never returns in a supervisor
	cli.Main(clustercli.NewNode(&keelson.JoinConfig{}))
}
