// Command assets installs Keelson's drop-in replacements for the kube-apiserver and etcd binaries that envtest starts,
// and prints the directory that holds them:
//
//	export KUBEBUILDER_ASSETS=$(go -C ../keelson run -v ./controller/controllertest/assets)   # ../keelson is a clone
//	go test ./...
//
// The first run takes several minutes to compile; the -v flag shows its progress.
//
// The two binaries are one executable under two names. They are installed in the user's cache directory, or in the
// directory given by -p. A test suite in any language can use them if it starts the binaries itself. In a kubebuilder
// Makefile, use this command in place of $(ENVTEST) use ... -p path. If the suite runs kubectl, add a link to kubectl
// to the directory.
//
// # kube-apiserver
//
// The server keeps objects in its own memory, so it is empty after every start, and it ignores --etcd-servers. It takes
// the flags of the upstream kube-apiserver. Each flag is implemented, accepted without effect, or rejected with an
// error that names it; --help shows which. Set KUBEBUILDER_ATTACH_CONTROL_PLANE_OUTPUT=true to make envtest show such
// errors.
//
// By default no controllers run, as with a standalone kube-apiserver. Many envtest suites depend on that: they remove
// finalizers in place of the garbage collector, set owner references to objects that do not exist, and write the status
// of Deployments. Other suites can enable controllers with the environment variable KEELSON_CONTROLLERS:
//
//	cleanup   garbage collection, namespace deletion, and removal of volume protection finalizers
//	all       every built-in controller: Deployments create ReplicaSets and pods, but the pods stay Pending
//	cluster   every built-in controller, the scheduler and two simulated nodes: pods are running and ready
//	          immediately, Deployments become available, and container logs are empty
//
// # etcd
//
// The etcd binary serves a separate store over the etcd API, for suites that use etcd directly. With --unsafe-no-fsync,
// which envtest sets, it keeps its data in memory. Otherwise it keeps its data in --data-dir.
package main
