package agent

import "time"

// session is the control plane's promise not to give this agent's Exclusive units to another. It is immutable, and each acknowledged
// heartbeat replaces it.
type session struct {
	id        string
	timeout   time.Duration
	sent      time.Time     // of the heartbeat
	suspended time.Duration // the result of suspended at that time
}

// remaining returns how long units that were started under the session id may keep running. s may be nil. A tenth of the timeout is
// kept back for clocks that run at different rates, and for stopping late.
func (s *session) remaining(id string) time.Duration {
	if s == nil || s.id != id {
		return 0
	}
	return s.timeout*9/10 - time.Since(s.sent) - max(0, suspended(s.sent)-s.suspended)
}
