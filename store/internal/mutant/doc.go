// Package mutant shows that tests detect known bugs. It builds a package's tests with the bugs injected into its code, which otherwise has
// no trace of them. A test then reruns itself in that build, with one bug at a time.
package mutant

// Tested in store.
