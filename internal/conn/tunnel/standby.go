package tunnel

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Standby is another connection of a machine, over which a member can ask it for a tunnel. No method may block.
type Standby interface {
	// Wants returns whether the machine reads notices, and the interval of pulses that is enough for it, or 0 for none.
	Wants() (notices bool, pulses time.Duration)

	Notify(notice string) // calls Opener.Notify
	Signal()              // calls Opener.Signal, for a machine that wants no notices
	End()                 // makes the machine connect again
}

type standby struct {
	Standby
	opened chan struct{} // closed when a tunnel arrives; nil until one is asked for. Guarded by Hub.mu
	due    time.Time     // of the next pulse; only sendPulses uses it
}

// notice is a message to an Opener.
type notice struct {
	Member string `json:"member,omitempty"` // asks for a tunnel to that member
	Any    bool   `json:"any,omitempty"`    // asks for a tunnel to any member, unless the agent has one
	Again  bool   `json:"again,omitempty"`  // with Any: even if it has one, since none has responded

	Pulse    int  `json:"pulse,omitempty"`    // how many agents get this pulse
	Isolated bool `json:"isolated,omitempty"` // with Pulse: other members cannot ask for tunnels through this one
}

func (n notice) String() string {
	data, _ := json.Marshal(n) // it has only plain values
	return string(data)
}

// AddStandby registers the Standby of the machine with a key, and ends its earlier one.
func (h *Hub) AddStandby(key string, s Standby) (remove func()) {
	rungroup.Notify(h.used)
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

// demand asks a machine that has a Standby and no working tunnel here for one, and waits for it until the next search begins.
func (h *Hub) demand(ctx context.Context, key string, again bool) {
	h.mu.Lock()
	s := h.standbys[key]
	if s == nil || h.tunnels.works(key) {
		h.mu.Unlock()
		return
	}
	if s.opened == nil {
		s.opened = make(chan struct{})
	}
	opened := s.opened
	h.mu.Unlock()
	if !s.notify(notice{Any: true, Again: again}) {
		s.Signal()
	}
	select {
	case <-opened:
	case <-ctx.Done():
	case <-time.After(searchInterval):
	}
}

func (h *Hub) endDemand(key string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.standbys[key]; s != nil && s.opened != nil {
		close(s.opened)
		s.opened = nil
	}
}

// notify reports whether the machine reads notices.
func (s *standby) notify(n notice) bool {
	wanted, _ := s.Wants()
	if wanted {
		s.Notify(n.String())
	}
	return wanted
}

func (h *Hub) allStandbys() []*standby {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.standbys))
}

func (h *Hub) endStandbys() {
	for _, s := range h.allStandbys() {
		s.End()
	}
}
