// Package outages tests what the clients of gateways see while members are silent, cut off, restarted or without a quorum.
//
// A [Site] is three members and their agents in a synctest bubble. The tests of examples use it too.
package outages
