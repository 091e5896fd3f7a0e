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

// maxPace keeps intervals within what kernels accept for TCP keep-alives.
const maxPace = Pace(12 * time.Hour)

// Pace is an agent's timeout, from which the intervals of its periodic work follow. 0 means DefaultTimeout.
type Pace time.Duration

// Slow reports whether intervals are longer than by default.
func (p Pace) Slow() bool { return p > Pace(DefaultTimeout) }

// Stretch lengthens an interval that suits DefaultTimeout, in proportion. It never shortens one.
func (p Pace) Stretch(usual time.Duration) time.Duration {
	if !p.Slow() {
		return usual
	}
	return time.Duration(float64(usual) * float64(min(p, maxPace)) / float64(DefaultTimeout)).Round(time.Millisecond)
}

// Ping returns how long a connection may be silent before the agent pings. limit is agent.Config.PingInterval. Only a ping makes it
// replace a dropped connection, so whatever the limit, one follows soon after a heartbeat without a response.
func (p Pace) Ping(limit time.Duration) time.Duration {
	return min(cmp.Or(limit, DefaultPingInterval), p.Stretch(DefaultPingInterval))
}

// Pulse returns the minimum interval of pulses. They are the member's pings, so they also slow down with the agent's.
func (p Pace) Pulse(pingLimit time.Duration) time.Duration {
	slowdown := max(1, p.Ping(pingLimit)/DefaultPingInterval)
	return p.Stretch(min(slowdown*time.Second, DefaultTimeout))
}
