// Package raftlog is a member's disk as Raft uses it: a log store in a directory of its own, with checksums, encryption and a timeout for
// writes. Entries that Raft will soon read again are cached in memory.
package raftlog

// Tested in store.
