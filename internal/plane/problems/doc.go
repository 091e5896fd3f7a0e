// Package problems decides what is wrong with a cluster. The command line, the dashboard, the metrics and the log only show its list.
//
// A judge is a pure function from values and the current time to findings. There is one for each sort of object, listed in sources.go,
// and one for the Facts that no object has. A finding becomes a problem once it has lasted for its patience. To add a cause, add a row to
// causes.go, a judge, a row to docs/problems.md, and a test of its remedy to internal/tests/outages.
//
// A Keeper runs with the controllers. It judges the objects that have changed, so a fleet at rest costs nothing, and reports the beginning
// and the end of each problem at a bounded rate. Its history is one key in the store, which is written only when a problem begins or ends.
//
// Its informers are the manager's, which the garbage collector has anyway. Only the kinds of CRDs need additional informers.
//
// Survey runs the same judges once, for a caller that reaches no Keeper.
//
// An owner has no findings for what it owns. Owners passes the problems on when the list is read.
//
// The package checks no permissions.
package problems

// Tested in internal/tests/outages.
