// Package keelson assembles a whole control plane, and nodes if it is to have some, inside one process.
//
//	cluster, err := keelson.New(keelson.Config{})       // in memory, no socket, nothing to install
//	go cluster.Run(ctx)
//	pods := client.For(cluster.Client(), kind.Pod)      // a request waits until the cluster is ready
//
// The zero [Config] is what a unit test wants: store, API server, built-in controllers and scheduler in memory. Data
// on disk (DataDir), an HTTPS address (Listen), nodes (Nodes), a Service proxy (Proxy) and DNS are a field each, and
// APIs, BuiltinControllers and Without leave parts out. Package controlplane is the same control plane without pods, for a smaller
// binary. For another shape, import the packages that these two assemble.
//
// # Where to start
//
// Each of these packages has examples:
//
//   - To run your own kinds on machines, without pods: [github.com/keelson-dev/keelson/agent], with
//     [github.com/keelson-dev/keelson/controlplane].
//   - To give your program a command line: [github.com/keelson-dev/keelson/cli], or [github.com/keelson-dev/keelson/cli/clustercli] for
//     this package's [Config].
//   - To test in virtual time: [github.com/keelson-dev/keelson/controller/controllertest] for Keelson's controllers,
//     [github.com/keelson-dev/keelson/controller/controllertest/managertest] for controller-runtime and client-go, and
//     [github.com/keelson-dev/keelson/controller/controllertest/agenttest] for agents.
//
// The manual is in the directory docs, and begins with docs/getting-started.md.
//
// # Lifetime
//
// New checks the configuration and starts nothing. [Cluster.Run] opens the store, starts everything in order, and
// returns when ctx ends and all of it has stopped, in the reverse order: nodes, proxy and controllers first, then the
// API server, then the store. Run fails only if the API cannot be served or the application's own controllers fail. A
// broken node, DNS server or proxy, and built-in objects that a quota, policy or webhook rejects, are retried in the
// background and reported by [Cluster.Health].
//
// Pods go on, so that
// the next Run adopts them, unless Config.StopPods is set; those that are processes do so if main begins with
// process.Main() of runtime/process, and end with the program otherwise. A Cluster runs once; for a restart make another
// with the same Config.
//
// # Data
//
// Removing DataDir removes the cluster, and a copy needs all of it. It may be moved within its file system while the application is
// stopped: running pods are found as before. These entries cannot be rebuilt if they are lost:
//
//   - store/ holds all objects, the CAs and the signing keys. Without it, Run fails.
//   - keys holds the key that encrypts store/, unless Config.Keys is set. Without it, the store is unreadable and Run fails.
//   - member.json, in a cluster that has grown by token, holds the member's name and address, and the CA and key of the peer
//     certificates. Without it, the member does not start and must be replaced.
//   - nodes/NAME/ holds the data of a node's local persistent volumes, unless it has the standard layout, and its records of running
//     pods. A backup contains neither. Without it, the volumes are lost, and process pods that still run are started a second time.
//
// These are written again:
//
//   - pki/ holds the cluster CA and the administrator's certificate. The CA is restored from the store; Run fails if it
//     is in neither place.
//   - network holds the CIDR of the embedded network. The same one is reserved again if it is free.
//   - initialized marks a directory that has held a store. If both it and store/ are missing, Run starts an empty cluster.
//
// A directory named restoring exists until a [Restore] has finished.
//
// Persistent volumes of the StorageClass "standard" are directories of the nodes. A cluster gets that class, as the default, with its first node, unless it has
// another one. To do without, take the annotation from it that makes it the default.
//
// # Nodes on other machines
//
// [Join] makes a machine a node of a cluster that runs elsewhere and listens at an address that other machines reach, with the
// answers of [Cluster.Servers], [Cluster.CAHash] and [Cluster.JoinToken]:
//
//	node, err := keelson.Join(ctx, keelson.JoinConfig{Servers: servers, CAHash: hash, Token: token, Node: keelson.NodeConfig{Name: "rack-2"}})
//	err = node.Run(ctx)
//
// The two sides know each other by certificates that the cluster's authority signs on request, and by nothing that somebody has
// to copy or renew.
//
// # Several control planes
//
// With [Config.Join] control planes on several machines share one replicated store: each is a member of it, serves the
// whole API, and sees at once what was written at another. A majority of them must be reachable for writes. One at a
// time runs the controllers and the scheduler; when it ends or is cut off, another takes over. They use one certificate
// authority, which the first of them gives and the store keeps, so that a kubeconfig works with every control plane.
// A member that is killed or cut off leaves the endpoints of the Service default/kubernetes within about 20 seconds.
// [Cluster.MemberToken] adds members, [Cluster.Members] lists them, and [Cluster.RemoveMember] removes them.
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
// The keys that sign tokens are in the store; [Cluster.RotateAccountKey] changes them. Further users come with client certificates,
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
