package tunnel

import (
	"context"
	"maps"
	"slices"
	"time"
)

// idleTimeout is how long a tunnel that was opened on demand stays without a stream.
const idleTimeout = time.Minute

// Standby is another connection of a machine, over which a member can ask it for a tunnel. Neither method may block.
type Standby interface {
	Signal() // asks for a tunnel, which may arrive at any member
	End()    // makes the machine connect again
}

type standby struct {
	Standby
	opened chan struct{} // closed when a tunnel arrives; nil until one is asked for. Guarded by Hub.mu
}

// AddStandby registers the Standby of the machine with a key, and ends its earlier one.
func (h *Hub) AddStandby(key string, s Standby) (remove func()) {
	added := &standby{Standby: s}
	h.mu.Lock()
	older := h.standbys[key]
	h.standbys[key] = added
	h.mu.Unlock()
	if older != nil {
		older.End()
	}
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.standbys[key] == added {
			delete(h.standbys, key)
		}
	}
}

// demand asks a machine that has a Standby and no tunnel here for one, and waits for it until the next search begins.
func (h *Hub) demand(ctx context.Context, key string) {
	h.mu.Lock()
	s := h.standbys[key]
	if s == nil || h.tunnels[key] != nil {
		h.mu.Unlock()
		return
	}
	if s.opened == nil {
		s.opened = make(chan struct{})
	}
	opened := s.opened
	h.mu.Unlock()
	s.Signal()
	select {
	case <-opened:
	case <-ctx.Done():
	case <-time.After(searchInterval):
	}
}

// acquire returns a machine's tunnel, or nil. It is not idle until release.
func (h *Hub) acquire(key string) *tunnel {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.tunnels[key]
	if t != nil {
		t.streams++
	}
	return t
}

func (h *Hub) release(t *tunnel) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t.streams--
	t.used = time.Now()
}

// removeIfIdle reports whether a tunnel is no longer needed. No stream can then acquire it.
func (h *Hub) removeIfIdle(t *tunnel) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	idle := t.OnDemand && t.streams == 0 && time.Since(t.used) >= idleTimeout && h.tunnels[t.Key] == t
	if idle {
		delete(h.tunnels, t.Key)
	}
	return idle
}

func (h *Hub) endStandbys() {
	h.mu.Lock()
	all := slices.Collect(maps.Values(h.standbys))
	h.mu.Unlock()
	for _, s := range all {
		s.End()
	}
}
