// Package proctreetest has process trees of every shape that a stop must handle, for tests on Linux. It observes them by files and locks,
// independently of package proctree.
package proctreetest
