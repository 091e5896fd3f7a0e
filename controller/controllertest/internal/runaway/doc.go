// Package runaway detects objects that are written endlessly, for example by a controller whose own writes trigger it again. In a
// testing/synctest bubble such a controller stops the clock, so no timeout can end a test's wait: only a count can.
//
// A [Detector] is an admission plugin. It rejects further writes to an object that it has detected, so that the writer fails and backs off,
// and time advances again. It is safe for concurrent use. A [Breakdown] reports this to the test, along with components that have exited in
// the meantime.
package runaway

// Tested in controller/controllertest.
