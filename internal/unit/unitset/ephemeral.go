package unitset

import (
	"maps"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// ephemeralMemory is ample for the next plan of each set, which stores what it needs for longer.
const ephemeralMemory = 10 * time.Minute

// ephemerals distinguishes an ephemeral agent that is gone from one that an operator has deleted, which a unit's status does not. Every
// member keeps it. The zero value is empty.
type ephemerals struct {
	mu       sync.Mutex
	goneAt   map[string]time.Time // zero while the agent exists, since a plan can miss its object before the event has arrived
	prunedAt time.Time
}

// note records a change of an agent's object. Either version may be nil.
func (e *ephemerals) note(old, now kind.Instance) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.goneAt == nil {
		e.goneAt = map[string]time.Time{}
	}
	switch {
	case now != nil && ephemeral(now):
		e.goneAt[now.GetName()] = time.Time{}
	case now != nil:
		delete(e.goneAt, now.GetName())
	case ephemeral(old):
		e.goneAt[old.GetName()] = time.Now()
	}
	if time.Since(e.prunedAt) > ephemeralMemory {
		e.prunedAt = time.Now()
		maps.DeleteFunc(e.goneAt, func(_ string, at time.Time) bool { return !at.IsZero() && time.Since(at) > ephemeralMemory })
	}
}

// has reports whether an agent is ephemeral, or recently was.
func (e *ephemerals) has(name string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	_, found := e.goneAt[name]
	return found
}
