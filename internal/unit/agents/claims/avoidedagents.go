package claims

import (
	"context"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// avoidedAgents identifies the agents whose units are claimed last. An agent is examined only when one of its units is about to be claimed.
type avoidedAgents struct {
	*fleet.Pool
	untilLate func(ctx context.Context, agentName string) time.Duration

	mu    sync.Mutex
	known map[string]agentHealth
	swept time.Time
}

// agentHealth is a result of examine that holds for some time.
type agentHealth struct {
	avoided bool
	until   time.Time
}

// avoided reports whether an agent is known to be avoided, without examining it.
func (a *avoidedAgents) avoided(name string) bool {
	h, _ := a.recall(name)
	return h.avoided
}

func (a *avoidedAgents) recall(name string) (agentHealth, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if h := a.known[name]; time.Now().Before(h.until) {
		return h, true
	}
	return agentHealth{}, false
}

// discover examines an agent that is not avoided yet, and reports whether it is avoided from now on. name may be empty.
func (a *avoidedAgents) discover(ctx context.Context, name string) bool {
	h, known := a.recall(name)
	if name == "" || h.avoided {
		return false
	}
	var left time.Duration
	if a.takesClaims(ctx, name) {
		if known {
			return false
		}
		left = a.untilLate(ctx, name)
	}
	if ctx.Err() != nil {
		return false
	}
	now := time.Now()
	if h = (agentHealth{until: now.Add(left)}); left <= 0 {
		h = agentHealth{avoided: true, until: now.Add(a.Timeout / 8)}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.swept) > 10*a.Timeout { // agents come and go
		a.known, a.swept = map[string]agentHealth{}, now
	}
	a.known[name] = h
	return h.avoided
}

// takesClaims reports whether an agent takes new work.
func (a *avoidedAgents) takesClaims(ctx context.Context, name string) bool {
	obj, err := client.For(a.Client, kind.Untyped(a.Kind)).Get(ctx, "", name, client.Cached())
	if err != nil || !fleet.Open(obj) {
		return false
	}
	offer, _ := a.Offer(obj) // the scheduler reports a panic
	return !offer.Evacuate
}
