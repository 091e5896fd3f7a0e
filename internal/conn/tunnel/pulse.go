package tunnel

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	minPulseInterval = time.Second
	timePerAgent     = 4 * time.Millisecond // limits the rate of a member's pulses
)

func pulseInterval(agents int) time.Duration {
	return max(minPulseInterval, time.Duration(agents)*timePerAgent)
}

// Pulsed returns the argument of Opener.StandbyWorks for an agent that wants pulses.
func (h *Hub) Pulsed() int { return max(1, int(h.pulsed.Load())) }

// sendPulses regularly tells the agents that want pulses that their Standby works. Heartbeats would reveal a silent member ten times later.
func (h *Hub) sendPulses(ctx context.Context) {
	for agents := 0; rungroup.Sleep(ctx, pulseInterval(agents)); {
		all := slices.DeleteFunc(h.allStandbys(), func(s *standby) bool {
			_, pulses := s.Wants()
			return pulses == 0
		})
		agents = len(all)
		h.pulsed.Store(int64(agents))
		if agents == 0 {
			continue
		}
		isolated := h.isolated(ctx)
		pulse, now := notice{Pulse: agents, Isolated: isolated}.String(), time.Now()
		for _, s := range all {
			switch _, interval := s.Wants(); {
			case isolated: // neither the isolation nor its end is delayed
				s.due = now
			case s.due.Sub(now) >= pulseInterval(agents): // the next round is early enough
				continue
			default:
				s.due = now.Add(interval)
			}
			s.Notify(pulse)
		}
	}
}

// isolated reports whether this member is in a minority. During an ordinary election it is not.
func (h *Hub) isolated(ctx context.Context) bool {
	if h.members.HasLeader() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, minPulseInterval/2)
	defer cancel()
	return 2*h.askOthers(ctx, nil)[http.StatusNotFound] < len(h.members.Others())
}
