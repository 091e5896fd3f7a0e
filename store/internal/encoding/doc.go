// Package encoding encodes the numbers and byte strings of the store's commands, messages and file headers.
package encoding

// Tested in store.
