// Package bolt wraps raft-boltdb's log store. Its bolt file is checked before it is mapped into memory, and can be compacted.
package bolt

// Tested in store.
