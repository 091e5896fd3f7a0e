// Package seal defines the on-disk format of a member's data: the entries of Raft's log, and files. They have checksums, and are encrypted
// if there are keys.
package seal

// Tested in store.
