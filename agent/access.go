package agent

import (
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/tunnel"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
)

// access keeps the agent's units reachable from the members, even while some members do not respond or none has a quorum. It learns their
// state from the heartbeats. It is safe for concurrent use.
type access struct {
	identity *nodebootstrap.Identity
	tunnels  *tunnel.Opener
	quorum   quorumCheck

	servers  atomic.Int64 // how many units with ports the agent has
	reported atomic.Bool  // the last agentapi.Heartbeat.Serving
}

func newAccess(identity *nodebootstrap.Identity, sendHeartbeat func()) *access {
	a := &access{identity: identity, quorum: quorumCheck{sendHeartbeat: sendHeartbeat}}
	a.tunnels = identity.NewOpener(a.serving)
	return a
}

// addServer counts a unit with ports. It causes at most one heartbeat between two regular ones.
func (a *access) addServer() (remove func()) {
	a.servers.Add(1)
	if !a.reported.Load() && a.identity.CanFailOver() {
		a.quorum.sendHeartbeat()
	}
	return func() { a.servers.Add(-1) }
}

func (a *access) serving() bool { return a.servers.Load() > 0 }

// reportServing returns agentapi.Heartbeat.Serving.
func (a *access) reportServing() bool {
	a.reported.Store(a.serving())
	return a.reported.Load()
}

// noteHeartbeat records the result of a heartbeat: its error, agentapi.Acknowledgment.Pulses, and the minimum interval between pulses.
func (a *access) noteHeartbeat(pulses int, interval time.Duration, err error) {
	switch {
	case err == nil:
		a.quorum.acknowledge()
		a.tunnels.StandbyWorks(pulses, interval)
	case unreachable(err):
		a.tunnels.StandbyFailed()
	}
}
