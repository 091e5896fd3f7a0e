package agentapi

import (
	"cmp"
	"time"
)

// The defaults of Agents.Timeout and of agent.Config.PingInterval.
const (
	DefaultTimeout      = 40 * time.Second
	DefaultPingInterval = 12 * time.Second
)

const (
	// minPace is the shortest timeout that pings follow, so that a brief pause of a member does not end all of its connections.
	minPace = Pace(12 * time.Second)

	// maxPace keeps intervals within what kernels accept for TCP keep-alives.
	maxPace = Pace(12 * time.Hour)

	// reconnectTime is what an agent needs, after it has given up a connection, to send a heartbeat on another.
	reconnectTime = 3 * time.Second
)

// Pace is an agent's timeout, from which the intervals of its periodic work follow. 0 means DefaultTimeout.
type Pace time.Duration

// Slow reports whether intervals are longer than by default.
func (p Pace) Slow() bool { return p > Pace(DefaultTimeout) }

// Effective returns the timeout that the intervals follow. Two paces with the same result have the same intervals.
func (p Pace) Effective() time.Duration {
	return time.Duration(min(max(cmp.Or(p, Pace(DefaultTimeout)), minPace), maxPace))
}

// Stretch lengthens an interval that suits DefaultTimeout, in proportion. It never shortens one.
func (p Pace) Stretch(usual time.Duration) time.Duration {
	if !p.Slow() {
		return usual
	}
	return p.scale(usual)
}

func (p Pace) scale(usual time.Duration) time.Duration {
	return time.Duration(float64(usual) * float64(p.Effective()) / float64(DefaultTimeout)).Round(time.Millisecond)
}

// Ping returns how long a connection may be silent before the agent pings. limit is agent.Config.PingInterval. Only a ping makes it
// replace a dropped connection, so whatever the limit, one follows soon after a heartbeat without a response.
func (p Pace) Ping(limit time.Duration) time.Duration {
	return min(cmp.Or(limit, DefaultPingInterval), p.scale(DefaultPingInterval))
}

// PingTimeout returns how long the agent waits for the response to a ping: 15 s by default, and never longer. That is what remains of the
// timeout if the connection drops just before a heartbeat is due.
func (p Pace) PingTimeout() time.Duration {
	p = min(Pace(p.Effective()), Pace(DefaultTimeout))
	timeout := time.Duration(p)
	return timeout - timeout/4 - p.Ping(0) - reconnectTime
}

// Pulse returns the minimum interval of pulses. They are the member's pings, so they also slow down with the agent's.
func (p Pace) Pulse(pingLimit time.Duration) time.Duration {
	slowdown := max(1, p.Ping(pingLimit)/DefaultPingInterval)
	return p.Stretch(min(slowdown*time.Second, DefaultTimeout))
}
