// Package bubble runs a whole test suite, which was not written for it, in one testing/synctest bubble.
//
// A bubble's clock advances only when all of its goroutines wait for each other or for time. A stall is the state in which one of them
// waits for something else, such as a socket, and none runs. Nothing outside a bubble can wake its goroutines, so a stall can be reported,
// but not resolved.
package bubble
