// Package bubble runs a whole test suite, which was not written for it, in one testing/synctest bubble.
//
// A bubble's clock advances only when all of its goroutines wait for each other or for time. A stall is the state in which one of them
// waits for something else, such as a socket, or never waits. Nothing outside a bubble can advance its clock, so a stall can be reported,
// but not resolved. Many end by themselves, however long that takes on a slow machine.
package bubble

// Tested in controller/controllertest.
