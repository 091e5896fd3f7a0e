// Package stack saves a new goroutine the repeated growth of its stack.
package stack
