// Package transport connects the members of a cluster. Each member has one port for both Raft's messages and the members' own calls, and
// each connection starts by naming its source and its destination.
//
// [Peers] accepts and dials the connections. A [Link] carries calls to another member and the responses of its [Handler]. [Raft] is Raft's
// transport over the same port.
package transport

// Tested in store.
