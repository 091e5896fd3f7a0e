package clustersim_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// clientsPerTarget is how many clients share the requests for a target. Each has its own address and patience.
	clientsPerTarget = 9
	provokerAddress  = "10.0.5.100:1"

	// During a long wait, clients send only one request in thinning. They send all for denseAfter after a change, and for denseBefore
	// before the wait ends.
	thinning    = 30
	denseAfter  = 90 * time.Second
	denseBefore = 5 * time.Second
	// maxStirs is how often faults make the clients dense again. A crash loop would do so forever.
	maxStirs = 8

	faultFired = "fault took effect: "
)

// traffic is how often the clients of a seed send requests.
type traffic struct {
	gap time.Duration // the longest between two requests for a target
	run int           // how many requests an app that sleeps gets between two pauses, on average

	waiting   atomic.Bool
	changedAt atomic.Pointer[time.Time] // set before waiting
	stirs     atomic.Int32
}

func (t *traffic) thin() bool {
	return t.waiting.Load() && time.Since(*t.changedAt.Load()) > denseAfter
}

// wait lets a delay or an outage pass.
func (s *service) wait(d time.Duration) {
	end := time.Now().Add(d)
	s.traffic.changedAt.Store(new(time.Now()))
	s.traffic.waiting.Store(true)
	for time.Until(end) > denseBefore && s.ctx.Err() == nil {
		s.sleep(min(time.Until(end)-denseBefore, 10*time.Second)) // for the watchdog
		if s.history.faultySince(time.Now()) {
			s.history.setFaulty(true) // it expires
		}
	}
	s.traffic.waiting.Store(false)
	s.sleep(time.Until(end))
}

// strike records that a fault has taken effect, and the names of what it has broken.
func (s *service) strike(names ...string) {
	s.culprits.add(names...)
	s.count(faultFired+s.trigger.name, 1)
	if s.traffic.stirs.Add(1) <= maxStirs {
		s.traffic.changedAt.Store(new(time.Now()))
	}
}

// strikeApps records a fault that concerns all apps.
func (s *service) strikeApps() {
	for _, a := range s.apps {
		s.strike(a.name)
	}
}

// between returns a random duration in a range, evenly by magnitude.
func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), r.Float64()))
}

// caller is one client.
type caller struct {
	address  string
	patience time.Duration // beyond what the request takes on a healthy unit; 0 means clientPatience
}

// drawCallers returns the clients of a target. A client that gives up shows nothing about a request that only waits for a unit, so most
// are patient unless the trigger is about health.
func (s *service) drawCallers(r *rand.Rand) []caller {
	callers := make([]caller, clientsPerTarget)
	for i := range callers {
		callers[i].address = fmt.Sprintf("10.0.5.%d:1", i+1)
		if s.trigger.traffic {
			callers[i].address = balancerAddress
		} else if s.trigger.health || r.IntN(4) == 0 {
			callers[i].patience = between(r, time.Second, clientPatience)
		}
	}
	return callers
}

// fromCallers gives each request the address of its client, which the in-memory connections lack.
func fromCallers(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if address := r.URL.Query().Get("from"); address != "" {
			r.RemoteAddr = address
		}
		next.ServeHTTP(w, r)
	}
}

// startProvoker starts a client whose requests fail or hang on every version, until ctx is canceled.
func (s *service) startProvoker(ctx context.Context, a *app) {
	effect, gap := pick(s.rand, failsAll, failsAll, hangs), s.traffic.gap*pick[time.Duration](s.rand, 1, 3, clientsPerTarget)
	who := caller{address: provokerAddress, patience: between(s.rand, time.Second, clientPatience)}
	s.verdict.tellf(a, "a client sends a request at least every %v, at which a unit %s", gap, effect)
	s.strike(a.name)
	r := rand.New(rand.NewPCG(s.seed, 99))
	s.users.Go(func() {
		for ; ctx.Err() == nil; sleep(ctx, upTo(r, gap)) {
			if open := s.entrances.open(); len(open) > 0 && (!s.traffic.thin() || r.IntN(thinning) == 0) {
				q := &request{target: target{app: a}, caller: who, through: pick(r, open...), port: "http", provokes: effect}
				s.users.Go(func() { s.send(q) })
			}
		}
	})
}
