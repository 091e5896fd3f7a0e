// Package assembly turns the parts of package app into the fields of a control plane's and an agent's configuration.
//
// [Collect] reads a list of parts into a [Plan], which keeps every mistake that it finds. The control plane, the command line and the test
// kit each take from it what they need. Nothing here changes a part or starts anything, and an agent links this package, so it imports no
// server.
package assembly

// Tested in app and controlplane.
