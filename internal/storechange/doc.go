// Package storechange wakes a loop when a store has been written, so that the loop need not poll.
package storechange
