package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Health is what an operator, or a probe, acts on. Err sums it up.
type Health struct {
	// Stopped says why the store serves nothing: ErrFailed after a disk error, or with ErrDiverged, ErrVersion, ErrNotMember or ErrConfig;
	// ErrClosed. It does not recover by itself. Nil while it serves.
	Stopped error
	// Uncommitted says why a linearizable read could not be served before the context ended: nobody leads, or there is
	// no majority. It recovers when they are back. It includes why connections to other members fail. Nil if one could.
	Uncommitted error
	// Alarms are what does not keep the store from serving now, but needs somebody to look: a quota that is used up,
	// members that have stopped, differ, have a slow disk, cannot be reached or were not heard, and mistakes in this member's
	// TLS settings. A sentence each.
	Alarms []string
}

// Err returns why the store can't be used, nil if it can: alarms are no reason.
func (h Health) Err() error { return errors.Join(h.Stopped, h.Uncommitted) }

// Wait blocks until the store has stopped permanently and returns why, as Health.Stopped does. The error wraps ErrNotMember if the member was
// removed, which it learns from the other members within seconds of reaching one, and ErrConfig if its peers contradict its Config. If ctx
// ends first, Wait returns ctx's error.
func (s *Store) Wait(ctx context.Context) error {
	select {
	case <-s.stopped:
		return s.engine.local()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Health finds out whether this member can serve, by what a linearizable read needs: it waits for that until ctx ends,
// so give it a time-out.
func (s *Store) Health(ctx context.Context) Health {
	var h Health
	if h.Stopped = s.engine.local(); h.Stopped == nil {
		h.Uncommitted = s.engine.readable(ctx)
	}
	status := s.status()
	if h.Uncommitted != nil && status.LeaderName == "" && !status.Leader {
		h.Uncommitted = fmt.Errorf("%w: no member leads: %w", ErrNotLeader, h.Uncommitted)
	}
	var dialErrors map[string]string
	if m, ok := s.engine.(*member); ok && !m.lone() && h.Stopped == nil {
		dialErrors = m.peers.DialErrors()
		h.explain(status.Name, m.peers.CheckTLS(), dialErrors)
	}
	for _, a := range s.allAlarms() {
		what := a.Kind.String()
		if a.Kind == AlarmQuota && a.Member == status.Name { // the kind stays last, where the list of problems looks for it
			v := s.current.Load()
			what = fmt.Sprintf("the data take %d bytes, their history %d, and %s: %v", v.live, v.bytes-v.live, s.limits.describe(), a.Kind)
		}
		h.Alarms = append(h.Alarms, fmt.Sprintf("member %q: %s", a.Member, what))
	}
	for _, m := range status.Members {
		if m.SlowDisk > 0 {
			h.Alarms = append(h.Alarms, fmt.Sprintf("member %q has a slow disk: a write takes %v", m.Name, m.SlowDisk))
		}
		if len(m.UnreachableFrom) > 0 {
			h.Alarms = append(h.Alarms, fmt.Sprintf("member %q is running, but %q cannot connect to it", m.Name, m.UnreachableFrom))
		}
		switch {
		case m.Name == status.Name:
		case m.Failure != "":
			h.Alarms = append(h.Alarms, fmt.Sprintf("member %q has stopped: %s", m.Name, m.Failure))
		case m.Diverged:
			h.Alarms = append(h.Alarms, fmt.Sprintf("member %q has other data than the leader", m.Name))
		case !m.Known && dialErrors[m.Name] != "":
			h.Alarms = append(h.Alarms, fmt.Sprintf("member %q was not heard lately: %s", m.Name, dialErrors[m.Name]))
		case !m.Known:
			h.Alarms = append(h.Alarms, fmt.Sprintf("member %q was not heard lately", m.Name))
		}
	}
	return h
}

// explain adds what a member knows about its own connections.
func (h *Health) explain(name string, mistake error, dialErrors map[string]string) {
	if mistake != nil {
		h.Alarms = append(h.Alarms, fmt.Sprintf("member %q: %v", name, mistake))
	}
	if h.Uncommitted == nil {
		return
	}
	if mistake != nil {
		h.Uncommitted = fmt.Errorf("%w; %w", h.Uncommitted, mistake)
	}
	for _, peer := range slices.Sorted(maps.Keys(dialErrors)) {
		h.Uncommitted = fmt.Errorf("%w; connecting to %q: %s", h.Uncommitted, peer, dialErrors[peer])
	}
}
