// Package controller is a framework for reconcile loops: code that watches objects and makes the world, or other
// objects, agree with them. It knows a control plane only as a client.Client, so the same controller runs in the
// control plane's process and on another machine.
//
// A controller of one kind is a function that gets an object and sets its status. [Define] adds the rest:
//
//	err := controller.Define(websites, deploy).Owns(kind.Deployment).Register(m)
//
// # Parts
//
// An [Informer] is a typed, always current view of a kind. A [Queue] holds keys that wait to be worked on. A
// [Controller] connects them: its sources turn changes into keys, its workers call a [Reconciler] for each. A
// [Manager] owns what they share, runs all of it and elects a leader if asked to. A [Recorder] writes events. Each
// can be used alone. For keys that are not Kubernetes objects, use package reconcile, which has the same queue and workers.
//
//	m, err := controller.NewManager(c, controller.ManagerConfig{})
//	pods := controller.InformerFor(m, kind.Pod)
//	_, err = controller.New(m, "replicaset", reconciler, controller.Config{Workers: 4},
//		controller.For(kind.ReplicaSet), controller.Owns(kind.Pod, kind.ReplicaSet))
//	err = m.Run(ctx)
//
// [Finalize] manages a finalizer, [SetCondition] a condition, and [Own] an owner reference; client.Typed.CreateOrUpdate writes a child,
// and [ListOwned] lists the children.
//
// # Ordering and concurrency
//
// An informer applies changes in revision order, and calls its handlers afterwards, one after another from one goroutine. Who
// reads the view from a handler sees at least the change that the handler is told of. Between two readings the view moves on;
// a list is consistent in itself. All reads are safe from any goroutine and don't wait for I/O.
//
// With a client in the API server's process every reading shows every write that this server had acknowledged to anyone before:
// nobody waits for that, and there is nothing to call. Only while a stream has ended and the next one is not open yet (history was dropped,
// a custom kind was defined anew) the view stays as it was. Over the network a view is late by a watch's latency. [Informer.WaitWrite]
// is for code that decides on its own writes and shall run anywhere: in process it returns at once. Objects in another
// version than the stored one count as over the network, because a webhook may convert them.
//
// A key is reconciled by one worker at a time. A key added while it is reconciled runs again afterwards. Different
// keys run side by side, in the order in which they became ready. Changes to one key that come close together
// are one reconcile, so a reconciler looks at the present state and never at a change; [Trigger] tells why it ran, for
// logs and people.
//
// # Ownership
//
// Objects that an informer returns are shared with every reader in the process and are read-only: change a copy
// (kind.Type.Copy) or write through client.Typed.Mutate. The framework itself never changes one.
//
// # Faults
//
// An informer outlives every error of its stream: it continues the watch where it ended or, when the server no longer
// has that history (410), lists again and reports the difference, so that a deletion that it did not see is still
// reported, with the last state it knew. It also lists again if two streams in a row fail at one revision.
// Retries back off exponentially with jitter. A reconcile that fails or panics
// is retried with back-off by key; [Terminal] errors are not. A manager that loses its lease cancels its controllers,
// waits for them and returns [ErrLeadershipLost]; a process usually ends then, or builds a new manager. What it ran can't write any more
// from the moment in which another process has the lease, even if it does not know yet: its contexts carry a client.Fence, which
// Keelson's server compares with each write. To write to another cluster, remove it with client.WithFence(ctx, client.Fence{}).
//
// An object that an informer's Go type cannot hold does not stop the informer, which logs it and keeps the last version that it has
// decoded; if there is none, reads do not find the object. A controller whose [For] source has the object records the event FailedDecode,
// and does not reconcile it until it can be decoded or is deleted. Nor does it reconcile an object with an owner or a dependent that it
// watches and has never decoded. In the server's process, a stored object that the server cannot decode holds back its own reconciles and
// those of its dependents. Any other code must confirm with a get that an object is gone before it deletes what depends on it: only a
// deleted object is NotFound.
//
// # Why nothing moves
//
// Mistakes that cannot be returned as errors are logged as warnings, to the standard logger if there is no other: a Lease that leader
// election may not use, an unknown index, two indexes of one name, and an owner in another namespace.
//
// [Manager.Explain] tells for any object what each controller did last for it, what woke it, how it failed or what it waits for, when it looks again,
// and the same of what the object owns. Reconcilers say in [Result].Message what they wait for.
// A failure that lasts for more than a second, or is not tried again, also becomes an event about the
// object, FailedReconcile, at most one a minute; a reconciler that makes a better event itself returns its error through [Reported].
//
// # Metrics
//
// ManagerConfig.Metrics takes a Prometheus registerer. Names and labels are controller-runtime's, where it has them; docs/metrics.md says which to watch.
//
// # Virtual time
//
// Everything runs in a testing/synctest bubble. Package controllertest starts a control plane for a test in one line.
//
// # What it does not do
//
// It makes no writes of its own except leases, events and those of Define and Finalize, and has no webhooks: admission is the server's.
package controller

// Tested in internal/tests/controllers.
