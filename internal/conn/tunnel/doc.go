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
package tunnel
