// Package unitproxy feeds a proxy.Dataplane with the available units of sets, so that it balances TCP and UDP over them at one address.
// [Run] takes the place of a proxy.Proxy. Its client needs to list and watch the units. A [Filter] chooses among them.
//
// The dataplane connects to the addresses in the units' statuses, so it needs a route to their machines. Those addresses are what agents
// have reported, and nothing authenticates them. The traffic neither wakes a unit nor keeps it awake.
//
// A unit that stops being available gets no new connections, and keeps its open ones until it is unbound or ends. A claimed unit belongs to
// its claimant, and is treated in the same way. While the control plane is unreachable, the last table stays in effect.
package unitproxy
