// Package tunnel lets a control plane open connections to agents and nodes that only connect outward.
//
// A machine upgrades a request for [Path], made with its client certificate, and then is the HTTP/2 server on that connection: see
// [Open] and [Listener]. The member that accepted it keeps the client side in its [Hub]. Each HTTP/2 stream stands for one TCP
// connection and has its own flow control. Callers run the same mutual TLS over it as over TCP, so neither a tunnel nor a relaying
// member is trusted with the identity of either end.
//
// Each end limits its streams by its memory. A stream's window is small until it is busy, and then grows from a pool that all share.
//
// A node keeps its tunnel open. Agents are more numerous, so an agent's [Opener] opens one when it is asked over its [Standby]. A member
// with streams for an agent invites it to open a tunnel to that member, so that they depend on no other. Other members relay them if none
// arrives, as behind a load balancer, or if half of this member's capacity is in use.
//
// An agent cannot be asked while the member with its Standby is silent or isolated. So an agent that serves gateways gets a pulse from that
// member each second. While pulses or heartbeats fail, it keeps a spare tunnel to every member that it can reach, even without a quorum.
// Both slow down as the member's fleet grows: with 500 such agents, the spares follow its silence after 4 to 11 s.
// An agent with a long timeout gets fewer pulses.
//
// Nothing records where a tunnel is. A member asks all others, over HTTP/2 on the store's peer connections, and they try only their
// own tunnels. A stream counts as open once the machine has responded, so a tunnel that it has abandoned never wins over its newest.
//
// Both ends notice a silently dropped connection within 35 s, but new streams avoid it after a second, or a few if it was slow before.
// A tunnel that was opened on demand closes after about a minute with a quorum and without streams, and the request that opens the next
// pays for a TLS handshake. If a machine has no tunnel, or none responds within a second, the member also dials its address; see [Route].
package tunnel

// Tested in internal/tests/outages.
