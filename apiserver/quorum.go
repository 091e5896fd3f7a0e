package apiserver

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/private"
)

const (
	// quorumInterval is the pause between two probes.
	quorumInterval = time.Second
	// quorumTimeout is how long a probe may take. It is longer than a leader election.
	quorumTimeout = 5 * time.Second
)

// period is a context that is replaced some time after it is canceled. Its cause is the status that clients get in between. The zero value
// never ends. One goroutine begins and ends it, and any goroutine may read it.
type period struct {
	ctx atomic.Pointer[context.Context]
	end context.CancelCauseFunc
}

// current returns a context that is canceled when the period ends, or already is.
func (p *period) current() context.Context {
	if ctx := p.ctx.Load(); ctx != nil {
		return *ctx
	}
	return context.Background()
}

// err returns a 503 status between two periods.
func (p *period) err() error { return context.Cause(p.current()) }

func (p *period) begin() {
	ctx, end := context.WithCancelCause(context.Background())
	p.end = end
	p.ctx.Store(&ctx)
}

// endAfter ends the period after a delay. The function that it returns prevents that, or else begins the next period.
func (p *period) endAfter(delay time.Duration, cause error) (renew func()) {
	end := p.end
	timer := time.AfterFunc(delay, func() { end(cause) })
	return func() {
		if !timer.Stop() {
			p.begin()
		}
	}
}

// Quorum returns a context that is canceled when the store's member loses its quorum or falls behind it, or already has. The caches are
// stale then, so use it to end what is served from them. The cause is a 503 status. Once the quorum is back, a new call returns a new
// context. The context of a store without replication is never canceled. Call it once the server is ready.
func (s *Server) Quorum() context.Context { return s.quorum.current() }

// beginPeriods prepares for probeQuorum.
func (s *Server) beginPeriods() {
	s.quorum.begin()
	s.stale.users.begin()
	if private.Of(&s.cfg).StaleLimits.Gateways != 0 {
		s.stale.gateways.begin()
	}
}

// probeQuorum tracks, until ctx ends, whether the store's member keeps up with its cluster. The probe is a linearizable read, which fails
// when there is no leader, when the leader is unreachable in either direction, and when the member hears the leader but does not catch up.
// In all of these cases the caches are stale, and an open watch would look like a quiet one.
func (s *Server) probeQuorum(ctx context.Context) {
	var renew func() // set when the quorum is lost
	for {
		probe, cancel := context.WithTimeout(ctx, quorumTimeout)
		_, err := s.store.Revision(probe)
		cancel()
		switch lost, member := s.quorum.err() != nil, s.store.Name(); {
		case ctx.Err() != nil:
			return
		case member == "": // it has no peers to lose
		case err != nil && !lost:
			s.log.Warn("no quorum: ending watches and rejecting requests", zap.String("member", member), zap.Error(err))
			s.quorum.end(noQuorum(member, ""))
			renew = s.stale.expire(private.Of(&s.cfg).StaleLimits, member)
		case err == nil && lost:
			s.log.Info("quorum is back", zap.String("member", member))
			renew()
			s.quorum.begin()
		}
		select {
		case <-time.After(quorumInterval):
		case <-ctx.Done():
			return
		}
	}
}

// noQuorum returns the 503 of a member without a quorum. detail may be empty.
func noQuorum(member, detail string) error {
	if detail != "" {
		detail = "; " + detail
	}
	err := status(http.StatusServiceUnavailable, metav1.StatusReasonServiceUnavailable,
		"member %q has no quorum, or has fallen behind it%s: retry, or use another control plane", member, detail)
	err.ErrStatus.Details = &metav1.StatusDetails{RetryAfterSeconds: 1, Causes: []metav1.StatusCause{{Type: wellknown.NoQuorumCause}}}
	return err
}

// during calls wait with a context that also ends with period, and returns the period's cause if that is why wait failed.
func during(ctx, period context.Context, wait func(context.Context) error) error {
	if period.Done() == nil {
		return wait(ctx)
	}
	if period.Err() != nil {
		return context.Cause(period)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(period, cancel)()
	err := wait(ctx)
	if err != nil && period.Err() != nil {
		return context.Cause(period)
	}
	return err
}
