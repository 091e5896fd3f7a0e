// Package concurrency provides distributed locks and leader election on top of a store. It is modeled on the
// concurrency package of etcd's Go client.
//
//	session, err := concurrency.NewSession(ctx, s, concurrency.SessionConfig{}) // s is a *store.Store, at any member
//	defer session.Close()
//	lock := concurrency.NewMutex(session, "jobs/reindex")
//	err = lock.Lock(ctx)
//	defer lock.Unlock(ctx)
//	reindex(lock.Context())
//
// # Sessions
//
// A [Session] is a lease that is renewed in the background. The locks and leaderships that it holds are released when
// it is closed, or when its process has been dead or partitioned for the lease's TTL.
//
// A session ends permanently if its lease is revoked or cannot be renewed in time, or if the store that it was created
// with is closed. Its context is then canceled, with the reason as the cause. Run any work that depends on a lock under
// the lock's own Context, which is also canceled when the lock is released or its key is deleted.
//
// # Guarantees and fencing
//
// A session ends when 90% of its TTL has passed since it sent its last successful renewal, so an owner has a tenth of the
// TTL to stop before the store can grant its locks to others. A session survives a partition shorter than 80% of the TTL.
// A process that was paused finds out as soon as it resumes and calls [Session.Err]. Timing alone cannot
// guarantee mutual exclusion, however. A request may already be in flight, a process may be paused between checking the
// session and acting on the result, a machine may be suspended along with its clock, clocks may run at different rates,
// or an operator may delete the key.
//
// Fencing covers these cases. A transaction that includes IsOwner in its comparisons has no effect if the lock has been
// lost. For an external system, send Revision as a fencing token, and have the system reject any token lower than the
// highest it has seen.
//
// # Key layout
//
// Keys have the same layout as in etcd's client: the name, a slash and the lease ID in hexadecimal. The oldest key owns
// the name. Applications that use etcd's client through package etcdapi can therefore share locks and elections with
// users of this package.
//
// As in etcd, all keys under a name count, so locking "jobs" waits for the holder of "jobs/reindex". A name that has
// keys under it without a lease is rejected, because those keys would never expire.
//
// # Concurrency
//
// All types are safe for concurrent use. Goroutines that use the same name in the same session exclude each other and
// are served in order of arrival, whereas etcd's client admits them all at once. A wait ends when the name is acquired,
// the context is done, the session ends or the waiter's key is deleted; an abandoned wait leaves no entry in the queue.
// [Session.Close] and [Session.Orphan] wait for all goroutines that the session started.
package concurrency
