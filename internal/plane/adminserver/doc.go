// Package adminserver serves the routes of package adminapi, and that of gateways' reports.
//
// A [Server] has the table of routes, and does for each what all have in common: it rejects anonymous users, requires a cluster
// administrator unless the route authorizes by itself, and turns errors into a Status. The routes are grouped by subject, in types such as
// [Certificates] and [Storage], whose exported fields are all that the group sees of the control plane.
//
// To add a route, declare its path and bodies in adminapi, add a method to a group and a case to Server.route, and list it in
// docs/command-line.md.
package adminserver

// Tested in cli, dashboard and internal/tests/outages.
