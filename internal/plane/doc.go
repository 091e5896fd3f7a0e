// Package plane implements the code that packages controlplane and keelson share. It never calls them: each creates a [Core], and its Run
// calls these steps in order, with steps of its own between them.
//
//	Begin, OpenDataDir, OpenStore, Listen, NewServer, ServeAPI, ReconcileObjects, NewTerm, BecomeReady, StartControllers
//
// A step that opens or starts something registers how to undo it. [Core.End] undoes them in reverse order, however far the start got. The
// steps are for Run's goroutine. All other methods are safe for concurrent use, and those without a comment are documented by the methods
// of the same name in package controlplane.
//
// A new feature is a type that owns its state and does not see Core. services.go connects those that serve requests, in the packages
// adminserver, diagnosis and gatewayregistry. They reach the other members through a membership.Link.
//
// Nothing here may import packages that only pods need.
package plane

// Tested in controlplane and internal/tests/e2e.
