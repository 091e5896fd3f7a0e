package liveness

import (
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// heartbeats records when this process saw each agent's Lease change. The times in a Lease come from other clocks, and are only compared
// for equality.
type heartbeats struct {
	timeout time.Duration

	mu    sync.Mutex
	seen  map[string]observation
	last  time.Time // of the latest heartbeat of any agent
	since time.Time // the start of the current period without a gap in heartbeats
}

type observation struct {
	lease leaseTimes
	at    time.Time
}

type leaseTimes struct{ acquired, renewed int64 }

func timesOf(lease *coordinationv1.Lease) (times leaseTimes) {
	if fleet.Live(lease) {
		times.renewed = lease.Spec.RenewTime.UnixMicro()
	} else if fleet.Held(lease) {
		times.acquired = lease.Spec.AcquireTime.UnixMicro()
	}
	return times
}

// unchanged is like observe, but records nothing.
func (h *heartbeats) unchanged(name string, lease *coordinationv1.Lease, now time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if before, known := h.seen[name]; known && before.lease == timesOf(lease) {
		return now.Sub(before.at)
	}
	return 0
}

// observe records the state of an agent's Lease, which may be nil, and returns how long it has been unchanged.
func (h *heartbeats) observe(name string, lease *coordinationv1.Lease, now time.Time) time.Duration {
	times := timesOf(lease)
	h.mu.Lock()
	defer h.mu.Unlock()
	before, known := h.seen[name]
	if known && before.lease == times {
		return now.Sub(before.at)
	}
	h.seen[name] = observation{times, now}
	if known && fleet.Live(lease) {
		h.hearLocked(now)
	}
	return 0
}

// hear notes that some agent sent a heartbeat at a time.
func (h *heartbeats) hear(at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hearLocked(at)
}

func (h *heartbeats) hearLocked(at time.Time) {
	if h.cutOff(at) {
		h.since = at
	}
	if at.After(h.last) {
		h.last = at
	}
}

// distrust gives the agents that are silent another whole timeout.
func (h *heartbeats) distrust(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.since = now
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
