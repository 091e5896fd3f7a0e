// Package filesystem provides the file operations that the store needs beyond package os: syncing directories, detecting files that were
// removed or replaced, and measuring free space.
package filesystem

// Tested in store.
