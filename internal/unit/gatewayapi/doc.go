// Package gatewayapi defines the protocol between gateways and control planes: the names of a gateway that has joined, its record, and the
// reports of all gateways. Processes of different releases exchange these, so fields can be added, but not changed.
package gatewayapi

// Tested in internal/tests/outages.
