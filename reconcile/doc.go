// Package reconcile runs a reconcile loop over anything: the rows of a table, files, or the keys of a store. It imports neither
// Kubernetes nor Keelson's store. Package controller runs the same queue and workers for Kubernetes objects.
//
// A [Source] reports keys of any comparable type. A [Loop] calls a function for each, which compares the desired state with the
// actual state and removes the difference. [Poll] makes a source of a query, and package storeloop of a prefix of the store.
//
// # Ordering and concurrency
//
// A key is reconciled by one worker at a time, and once more if it changes meanwhile. Changes to a waiting key are merged, so
// the function must read the current state. Changes, retries and requeues run in the order in which they became ready, ahead
// of listings and resyncs. Those get at least every tenth turn. The result of a reconcile replaces the pending retry, requeue or
// resync of its key.
//
// # Removed keys and orphans
//
// Workers start once every source has reported all of its keys. A [Request] whose Exists is false therefore means that the key
// was gone when the sources last looked. [Poll] and storeloop.Prefix look again for a key from [Loop.Enqueue]. The key may
// have been stored since, so read it from its origin before you delete anything, as the example does.
//
// To find what was removed during a restart or a failover, add a source that passes the keys of the actual state to
// [Keys.Enqueue] and returns nil. It runs at the start of every term.
//
// # Leadership
//
// With Config.Lead, sources and workers run only during a term of leadership. Each term starts the sources again, and so
// reconciles every key. The loop campaigns again when a term ends.
//
// If [Loop.Health] has reported a source for a minute, because it fails, hangs or is incomplete, the loop resigns, so that a standby
// can work. It campaigns again after a back-off that grows from 10 seconds to a minute. The minute doubles with each such term in
// a row, so that a slow listing completes in the end, and starts over after 10 minutes of health. It is never less than twice the
// time that the source last took to become complete.
//
// # Failures
//
// A reconcile, a source or a campaign that fails or panics is retried with back-off, unless its error is [Terminal].
// [Loop.Troubles] lists the keys that fail or hang, [Loop.Status] describes one key, and [Loop.Health] returns the errors of sources
// and the election. While a source fails, the workers continue with its last known keys.
//
// The loop keeps its state in memory, and runs in a testing/synctest bubble.
package reconcile
