// Package keelson embeds a Kubernetes cluster in a Go program: the API, its controllers, the scheduler, and nodes that run pods.
// This program starts one in memory, without a socket and with nothing to install:
//
//	package main
//
//	import (
//		"context"
//		"fmt"
//		"log"
//
//		"github.com/keelson-dev/keelson"
//		"github.com/keelson-dev/keelson/apiserver/client"
//		"github.com/keelson-dev/keelson/apiserver/kind"
//	)
//
//	func main() {
//		cluster, err := keelson.New(keelson.Config{})
//		if err != nil {
//			log.Fatal(err)
//		}
//		ctx := context.Background()
//		go func() { log.Fatal(cluster.Run(ctx)) }()
//
//		// A request waits until the cluster is ready.
//		namespaces, err := client.For(cluster.Client(), kind.Namespace).List(ctx)
//		if err != nil {
//			log.Fatal(err)
//		}
//		for _, namespace := range namespaces.Items {
//			fmt.Println(namespace.Name)
//		}
//	}
//
// The zero [Config] suits a unit test. Data on disk (DataDir), an HTTPS address (Listen), nodes (Nodes), a Service proxy (Proxy) and DNS
// are a field each, and APIs, BuiltinControllers and Without leave parts out. [github.com/keelson-dev/keelson/cli/clustercli] has the
// commands of such a cluster.
//
// # An orchestrator of your own kinds
//
// A [Cluster] is a [controlplane.ControlPlane] with pods, nodes and Services. An orchestrator that needs none of those does not import this
// package. It uses [github.com/keelson-dev/keelson/apiserver/kind] to define kinds, [github.com/keelson-dev/keelson/app] to declare them,
// [github.com/keelson-dev/keelson/agent] to run them and [github.com/keelson-dev/keelson/cli] for its commands. The manual begins with
// one, in docs/getting-started.md. To test in virtual time, see [github.com/keelson-dev/keelson/controller/controllertest] and its
// subpackages.
//
// # Lifetime
//
// New checks the configuration and starts nothing. [Cluster.Run] starts everything in order, and stops it in the reverse order when ctx is
// canceled. It fails only if the API cannot be served or the application's own controllers fail. A broken node, DNS server or proxy, and
// built-in objects that a quota, policy or webhook rejects, are retried in the background and reported by Cluster.Health.
//
// Pods keep running for the next Run to adopt, unless Config.StopPods is set. For process pods, main must begin with process.Main() of
// runtime/process. A Cluster runs once; to restart it, create another with the same Config.
//
// # Data
//
// Removing DataDir removes the cluster, and a copy needs all of it. It may be moved within its file system while the application is
// stopped. docs/architecture.md lists its entries, and what the loss of each means.
//
// With its first node, a cluster without a StorageClass gets the default class "standard", whose volumes are directories of the nodes.
// To do without it, remove the annotation that makes it the default.
//
// # Nodes on other machines
//
// [Join] makes a machine a node of a cluster that runs elsewhere and listens at an address that other machines reach, with the
// answers of Cluster.Servers, Cluster.CAHash and [Cluster.JoinToken]:
//
//	node, err := keelson.Join(ctx, keelson.JoinConfig{Servers: servers, CAHash: hash, Token: token, Node: keelson.NodeConfig{Name: "rack-2"}})
//	err = node.Run(ctx)
//
// The two sides know each other by certificates that the cluster's authority signs on request, and by nothing that somebody has
// to copy or renew.
//
// # Several control planes
//
// With Config.Join control planes on several machines share one replicated store: each is a member of it, serves the
// whole API, and sees at once what was written at another. A majority of them must be reachable for writes. One at a
// time runs the controllers and the scheduler; when it ends or is cut off, another takes over. They use one certificate
// authority, which the first of them gives and the store keeps, so that a kubeconfig works with every control plane.
// A member that is killed or cut off leaves the endpoints of the Service default/kubernetes within about 20 seconds.
// Cluster.MemberToken adds members, Cluster.Members lists them, and Cluster.RemoveMember removes them.
//
// # Service accounts
//
// Every namespace has the service account "default": a controller makes it, and the first pod that needs it does not wait for that, so that a
// namespace takes pods at once. A pod that names an account which does not exist is refused.
//
// In a cluster that listens (and runs its controllers) each container gets a token, the authority's certificate and the API's address where
// Kubernetes' clients look for them, unless automountServiceAccountToken is false. In one without a socket there is nothing to show a token
// to, and pods have no such volume, as in envtest. Pods that are processes get the files where the machine allows mounts; where it doesn't,
// they start without.
//
// The keys that sign tokens are in the store; Cluster.RotateAccountKey changes them. Further users come with client certificates,
// which kubectl certificate approve gives out, with Config.Tokens, or by Config.Authenticators.
//
// # The embedded network
//
// On Linux, with nodes of the process runtime, the default Proxy or [Config.EmbeddedNetwork], a cluster reserves one 127.N.0.0/16 of this machine's loopback for itself:
// pods of its i-th node get addresses in 127.N.(16+i).0/24, Services in 127.N.240.0/20. It is an emulation for
// processes on one machine: it needs no privilege, leaves nothing to clean up after a kill, isolates nothing, and other machines can't reach it. Two clusters
// on one machine get different N. Elsewhere than on Linux, pods share 127.0.0.1.
//
// # Concurrency
//
// Any number of clusters live in one process; there is no package-level state. All methods of a [Cluster] are safe for
// concurrent use.
package keelson
