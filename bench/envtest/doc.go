// Command envtest benchmarks a controller test suite in three environments in one run: on the standard envtest control
// plane, on Keelson's drop-in binaries, and in virtual time.
//
//	go -C bench run ./envtest -kube DIR
//
// It requires Linux and takes a few minutes. DIR is the directory that contains kube-apiserver. Without -kube, the
// binary is looked up in $KUBEBUILDER_ASSETS and then in PATH. "-kube none" skips the standard envtest control plane.
//
// # Test suite
//
// A controller-runtime operator adds a finalizer to each Game, creates a ConfigMap for it and writes its status. Each
// test creates its own namespace and a Game, waits for the status, deletes the Game, waits until the Game and its
// ConfigMap are gone, and deletes the namespace. Waits poll every 10 ms, like Gomega's Eventually. Tests run
// sequentially.
//
// # Control planes
//
// Each round runs the suite against every control plane, in an order that varies between rounds. Each run has its own
// process, started by re-executing this binary.
//   - envtest: controller-runtime's envtest package with kube-apiserver and the etcd server named in bench's go.mod. As
//     is usual with envtest, etcd runs without fsync.
//   - programs: the same, with KUBEBUILDER_ASSETS set to the binaries that controller/controllertest/assets installs.
//   - virtual: package managertest in a testing/synctest bubble. Reported times are still wall-clock times.
//
// # Results
//
// Startup time is the duration of envtest.Environment.Start or managertest.New; when that returns, the API server is up
// and serves the Game CRD. CPU time is the total for all processes, including startup, and is the most reliable figure
// on a shared machine. Memory is the resident set size after the last test, without a forced garbage collection. It is
// reported for the control plane processes alone and for all processes including the test suite, which in virtual time
// also contains the control plane.
//
// The command prints the median over all rounds of each figure, and the median of the per-round ratios of envtest to
// each of the others.
package main
