// Package tunnel lets a control plane open connections to agents and nodes that only connect outward.
//
// A machine upgrades a request for [Path], made with its client certificate, and then is the HTTP/2 server on that connection: see
// [Open] and [Listener]. The member that accepted it keeps the client side in its [Hub]. Each HTTP/2 stream stands for one TCP
// connection and has its own flow control. Callers run the same mutual TLS over it as over TCP, so neither a tunnel nor a relaying
// member is trusted with the identity of either end.
//
// A node keeps its tunnel open. Agents are more numerous, so an agent opens one only when a member signals its [Standby].
//
// Nothing records where a tunnel is. A member asks all others, over HTTP/2 on the store's peer connections, and they try only their
// own tunnels. A stream counts as open once the machine has responded, so a tunnel that it has abandoned never wins over its newest.
//
// Both ends notice a silently dropped connection within 35 s. A tunnel that was opened on demand closes after about a minute without
// streams, and the request that opens the next pays for a TLS handshake. If a machine has no tunnel, or none responds within a second,
// the member also dials its address; see [Route].
package tunnel
