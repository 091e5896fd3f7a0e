// Package managertest runs a controller-runtime manager, or any other client-go code, against a complete in-memory
// cluster. The manager needs no changes: it is given a *rest.Config. No sockets are opened, so the whole test can run
// in a testing/synctest bubble, where an hour of virtual time passes instantly:
//
//	synctest.Test(t, func(t *testing.T) {
//		cp := managertest.New(t, managertest.Config{Manifests: []string{"config/crd/bases", "config/webhook"}})
//		cp.Deploy(managertest.Manager(ctrl.NewManager, ctrl.Options{Scheme: scheme}, func(ctx context.Context, m ctrl.Manager) error {
//			return (&CacheReconciler{Client: m.GetClient()}).SetupWithManager(m)
//		}))
//		cp.Idle()
//		cp.Apply(manifest)
//		cp.Idle()
//		// Check the result with a client built from cp.Test.
//	})
//
// [Operator] looks for bugs in such a manager, without steps or assertions.
//
// [Suite] runs an existing envtest suite, with Ginkgo or without, against such a cluster and in virtual time.
//
// # Cluster components
//
// Config.Cluster configures the cluster. By default it runs the built-in controllers and the scheduler, so dependents
// are garbage collected with their owners, namespace deletion completes, and Deployments create pods. Use
// Config.Cluster.Without to disable these components. To run the pods, set Config.SimulatePods, or add nodes to
// Config.Cluster.Nodes with runtimetest.New as their container runtime. Config.Crashing and Config.NeverReady make pods fail.
//
// # Startup and shutdown
//
// [New] returns once the CRDs in Config.Manifests are served. When the test ends, the functions passed to
// [ControlPlane.Run] are stopped first, and then the cluster.
//
// # Conversion
//
// A CRD in Config.Manifests that declares a conversion webhook is converted by a handler of ControlPlane.Webhooks, at the declared path.
// One that has several versions and no spec.conversion, as in kubebuilder's config/crd/bases, is converted by the handler at /convert.
// If there is none, or the kind's Go types are not convertible, only apiVersion changes, and the test's log says so.
//
// # Fault injection
//
// ControlPlane.Faults injects faults between the manager and the API server. Clients built from ControlPlane.Test are
// not affected.
//
//	cp.Faults.Inject(controllertest.Fault{Verb: "update", Kind: kind.Deployment.Kind(), Count: 1, Conflict: true})
//	cp.Faults.SetLag(5 * time.Second) // the manager's cache is up to 5s stale, most of all for kinds it creates
//
// An injected error that is not an API status error reaches the manager as HTTP 500, and [controllertest.ErrLostReply]
// as a broken connection. To the manager, [controllertest.Faults.Suspend] looks like an API server that hangs.
//
// # Recording writes
//
// To record which user wrote what, add the plugin of a [controllertest.Transcript] to Config.Cluster.Admission. Call
// its Clear method after a first [ControlPlane.Idle] to discard the writes that the cluster makes at startup.
//
// # Limitations
//
// Virtual time does not advance while a controller is working. A controller that writes the current time to a status on
// every reconcile therefore changes nothing the second time, although it would loop forever in a real cluster. To
// expose this bug, inject a Fault with a Delay for updates. A controller that requeues almost immediately, for example
// with a RequeueAfter of one nanosecond, effectively stops the clock; the stack dump from the go test timeout shows
// where. So does a loop that polls a cache without sleeping. One that polls the API server through REST or Test ends, because a request
// takes 10 ms once it has been repeated 200 times at the same instant.
//
// The certificate in ControlPlane.REST lasts for a year. To skip more time than that, set Config.Cluster.CertificateLifetime.
//
// Outside an exploration, a reconcile error appears only in the manager's log (with Process.Logger,
// go test prints it with -v or when the test fails). The same is true of a panic, unless the manager sets
// RecoverPanic to false, in which case the panic crashes the test binary.
package managertest
