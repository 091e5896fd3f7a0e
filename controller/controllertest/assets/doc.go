// Command assets installs Keelson's drop-in replacements for the kube-apiserver and etcd binaries that envtest starts.
// They are one executable under two names, and serve Kubernetes 1.37 only. A suite in any language can use them.
//
// # Installing
//
// Without arguments, the command installs them in the user's cache directory, or in the directory given by -p, and prints
// the directory. The first run takes several minutes to compile.
//
//	export KUBEBUILDER_ASSETS=$(go run github.com/keelson-dev/keelson/controller/controllertest/assets@latest)
//
// It also stands in for setup-envtest's use, list and version. In a kubebuilder Makefile, replace the rule that installs
// setup-envtest, and delete the old bin/setup-envtest:
//
//	$(ENVTEST): | $(LOCALBIN)
//		go run github.com/keelson-dev/keelson/controller/controllertest/assets@latest -o $@
//
// Replace latest with a version or a commit, so that every checkout tests against the same server.
//
// A request for another Kubernetes version prints a warning. If $PATH has kubectl, it is linked into the directory, or on Windows copied.
//
// # Lifetime
//
// Both binaries stop when the test that has started them exits, even if it is killed. A test is envtest, which is recognized by its
// temporary directories, or on Linux any Go test binary. Other launchers must stop the binaries themselves.
//
// # Errors
//
// envtest discards the output of the binaries, and reports any failure to start as a timeout. On Linux, kube-apiserver
// therefore announces itself, and both binaries report errors, on the standard error of the test process. Elsewhere, or
// if that is a regular file, errors go to the terminal. The last one is also in last-error.txt next to the binaries.
//
// # kube-apiserver
//
// The server keeps objects in its own memory. When it is stopped, it leaves a snapshot in etcd for its next start, after
// which watchers must list again. A server that is killed leaves none, and on Windows envtest always kills it.
// An object may be up to 1.5 MiB, etcd's default limit.
//
// Each upstream flag is implemented, rejected with the reason, or only tunes a part that Keelson does not have; --help shows which.
//
//   - The default admission plugins are upstream's, and each can be turned off. All others can be turned on, except
//     AlwaysDeny, EventRateLimit and ImagePolicyWebhook.
//   - --runtime-config serves every beta and alpha version that needs no rejected feature gate.
//   - --feature-gates knows every gate with its default, lock and dependencies. A value that would change what
//     kube-apiserver does, and that Keelson does not implement, is rejected by name. Common gates that have
//     graduated and been removed may still be set to true.
//   - Service CIDRs are IPv4 only.
//
// Each write waits 3 ms and the next list up to ten times that, because suites rely on their caches and controllers being faster.
// A change of a webhook configuration takes effect after three times that, a new CRD after ten times, and a change of an admission
// policy or its binding after 0.9 s. KEELSON_WRITE_DELAY sets another duration than 3 ms; 0 turns all of these delays off.
//
// An update whose only change is an empty list or map changes the object wherever it does in kube-apiserver; see
// apiserver.Config.EmptyValuesDiffer.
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
