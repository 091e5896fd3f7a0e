// Package gateways is the control plane's side of gateways: which users can join as a gateway, and what their reports mean.
//
// A gateway joins as a node does, with a bootstrap token and a certificate request. [Authorizer], [Restrict] and [Signer] let it do only
// that. Its other permissions come from the application's roles.
//
// Any member authenticates a report and passes it to the [Monitor] of the member that runs the controllers. The Monitor keeps a record of
// each gateway that has joined, which it writes only when the gateway starts, stops or is lost.
package gateways

// Tested in gateway and internal/tests/outages.
