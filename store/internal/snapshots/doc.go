// Package snapshots keeps Raft's snapshots in sealed files, and finds the one that a member can start from.
package snapshots

// Tested in store.
