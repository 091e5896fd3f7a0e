package liveness

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/store"
)

const (
	surgeAgents    = 100 // agents that return late to one member within a quarter of the timeout
	maxExtensions  = 24  // in a row, so that an endless surge does not hide losses; they last for 7 to 10 timeouts
	renewalWorkers = 4096
)

// surge detects that many agents are returning after an outage. A large fleet takes longer than one timeout to connect again, so those
// that are still silent are then probably waiting for their turn.
type surge struct {
	timeout  time.Duration
	detected chan struct{}

	mu    sync.Mutex
	names map[string]bool // of the agents that have returned late
	since time.Time       // when names was last emptied
}

func newSurge(timeout time.Duration) *surge {
	return &surge{timeout: timeout, detected: make(chan struct{}, 1), names: map[string]bool{}}
}

// noteLate records an agent that has missed a heartbeat.
func (s *surge) noteLate(name string, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.since) > s.timeout/4 || len(s.names) == surgeAgents {
		clear(s.names)
		s.since = now
	}
	if s.names[name] = true; len(s.names) >= surgeAgents {
		rungroup.Notify(s.detected)
	}
}

// NoteLate records an agent that has missed a heartbeat.
func (p *Sessions) NoteLate(name string) { p.surge.noteLate(name, time.Now()) }

// Run postpones the loss of agents during surges, until ctx is canceled. Every member runs it, since each sees only its own connections.
func (p *Sessions) Run(ctx context.Context, log *zap.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.surge.detected:
		}
		if p.recordSurge(ctx) {
			log.Info("many agents are reconnecting; the others get another timeout", zap.String("resource", p.Resource))
			p.extendSessions(ctx)
		}
		rungroup.Sleep(ctx, p.Timeout/8)
	}
}

// surgeKey exists until no member has seen a surge for two timeouts. Its version counts the extensions.
func (p *Sessions) surgeKey() []byte { return []byte(fleet.KeyPrefix + "surges/" + p.Resource) }

// recordSurge reports whether this member should extend the sessions. All members together do so about four times in a timeout.
func (p *Sessions) recordSurge(ctx context.Context) bool {
	s := p.Store
	kv, found, err := s.Get(ctx, p.surgeKey())
	if err != nil {
		return false
	}
	var lease store.Lease
	if found {
		if last, err := s.TimeToLive(ctx, kv.Lease); err != nil || last.TTL-last.Remaining < p.Timeout/4 {
			return false
		}
		lease, err = s.KeepAlive(ctx, kv.Lease)
	} else {
		lease, err = s.GrantFromReserve(ctx, 2*p.Timeout)
	}
	return err == nil && kv.Version < maxExtensions && p.Put(ctx, store.PutRequest{Key: p.surgeKey(), Lease: lease.ID}) == nil
}

// noticeSurge also postpones the loss of agents whose sessions had expired before a surge. It takes and returns surgeKey's revision.
func (r *Monitor) noticeSurge(ctx context.Context, known int64) int64 {
	found, _ := r.Store.Range(ctx, store.RangeRequest{Key: r.surgeKey(), Serializable: true}) // without a store, nothing is moved
	if len(found.KVs) == 0 || found.KVs[0].ModRevision == known {
		return known
	}
	r.heartbeats.distrust(time.Now())
	return found.KVs[0].ModRevision
}

// extendSessions renews all sessions that have not expired. That is safe for Exclusive units, whose agents count from their own heartbeats.
func (p *Sessions) extendSessions(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	s, prefix := p.Store, []byte(p.sessionPrefix())
	// If the store fails, no session expires either.
	sessions, _ := s.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix), Serializable: true})
	var workers sync.WaitGroup
	defer workers.Wait()
	for part := range slices.Chunk(sessions.KVs, 1+len(sessions.KVs)/renewalWorkers) { // the store batches concurrent renewals
		workers.Go(func() {
			for _, kv := range part {
				if ctx.Err() == nil {
					_, _ = s.KeepAlive(ctx, kv.Lease) // it may have expired just now
				}
			}
		})
	}
}
