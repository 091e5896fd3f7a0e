// Package seeded derives values that are usually random from a seed or from the clock, so that tests in a testing/synctest bubble are
// repeatable.
//
// Each value is a hash of its purpose, not the next number of a sequence, so the order in which goroutines ask does not matter.
package seeded
