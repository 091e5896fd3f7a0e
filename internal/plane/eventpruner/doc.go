// Package eventpruner deletes the events that the store's leases would keep for too long.
//
// The API server stores each event with a lease, which normally removes it. But a lease keeps the lifetime with which it was granted, and
// begins again after a restart or an election. With a lifetime of a week, a cluster that restarts weekly would never lose an event. A long
// lifetime must not let events fill the storage quota either.
//
// One [Pruner] runs in a cluster, with the controllers. It keeps no state, and writes only to delete.
package eventpruner
