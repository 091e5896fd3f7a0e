package agents

import (
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
)

// heartbeats records when this process saw each agent's Lease change. The times in a Lease come from other clocks, and
// are only compared for being different.
type heartbeats struct {
	timeout time.Duration

	mu    sync.Mutex
	seen  map[string]observation
	last  time.Time // of the latest heartbeat of any agent
	since time.Time // from when heartbeats have arrived without a gap
}

type observation struct {
	lease leaseTimes
	at    time.Time
}

type leaseTimes struct{ acquired, renewed int64 }

// observe notes the state of an agent's Lease, which may be nil, and returns for how long that has not changed.
func (h *heartbeats) observe(name string, lease *coordinationv1.Lease, now time.Time) time.Duration {
	var times leaseTimes
	if live(lease) {
		times.renewed = lease.Spec.RenewTime.UnixMicro()
	} else if held(lease) {
		times.acquired = lease.Spec.AcquireTime.UnixMicro()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	before, known := h.seen[name]
	if known && before.lease == times {
		return now.Sub(before.at)
	}
	h.seen[name] = observation{times, now}
	if known && live(lease) {
		if h.cutOff(now) {
			h.since = now
		}
		h.last = now
	}
	return 0
}

func (h *heartbeats) forget(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.seen, name)
}

// cutOff reports whether no agent has been heard for two heartbeat intervals. The caller holds the mutex.
func (h *heartbeats) cutOff(now time.Time) bool { return now.Sub(h.last) > h.timeout/2 }

// untilTrusted returns how long to wait before one agent's silence means that it is lost. If all are silent, the control
// plane was probably paused or unreachable; once the first is back, the others get a whole timeout.
func (h *heartbeats) untilTrusted(now time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cutOff(now) {
		return h.timeout
	}
	return max(0, h.timeout-now.Sub(h.since))
}
