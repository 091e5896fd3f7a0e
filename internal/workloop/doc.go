// Package workloop is the work queue and the workers that packages reconcile and controller share. It handles deduplication, back-off,
// timeouts, resyncs, the rate limit, logs, metrics, the record of each key's last reconcile, and the list of keys that fail or hang. Its
// callers supply the keys, and decide when the workers run.
//
// In its types, K is a key and C is the cause for which a key was added. The zero C means no cause. All exported methods are safe for
// concurrent use.
package workloop

// Tested in controller and reconcile.
