package apiserver

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/store"
)

const (
	// quorumInterval is the pause between two probes.
	quorumInterval = time.Second
	// quorumTimeout is how long a probe may take. It is longer than a leader election.
	quorumTimeout = 5 * time.Second
)

// quorum tracks whether the store's member keeps up with its cluster. The probe is a linearizable read, which fails when there is no
// leader, when the leader is unreachable in either direction, and when the member hears the leader but does not catch up. In all of
// these cases the caches are stale, and an open watch would look like a quiet one.
type quorum struct {
	// period is canceled when the quorum is lost, with the status that clients get as its cause. It is replaced when the quorum is back.
	period atomic.Pointer[context.Context]
}

// current returns a context that is canceled once the quorum is lost. It is canceled already if there is no quorum.
func (q *quorum) current() context.Context {
	if period := q.period.Load(); period != nil {
		return *period
	}
	return context.Background()
}

// err returns a 503 status while there is no quorum.
func (q *quorum) err() error { return context.Cause(q.current()) }

// begin starts a period with quorum and returns the function that ends it.
func (q *quorum) begin() context.CancelCauseFunc {
	period, end := context.WithCancelCause(context.Background())
	q.period.Store(&period)
	return end
}

// run probes until ctx ends. end ends the current period.
func (q *quorum) run(ctx context.Context, end context.CancelCauseFunc, st *store.Store, log *zap.Logger) {
	for {
		probe, cancel := context.WithTimeout(ctx, quorumTimeout)
		_, err := st.Revision(probe)
		cancel()
		switch lost := q.err() != nil; {
		case ctx.Err() != nil:
			return
		case st.Name() == "": // it has no peers to lose
		case err != nil && !lost:
			log.Warn("no quorum: ending watches and rejecting requests", zap.String("member", st.Name()), zap.Error(err))
			end(noQuorum(st.Name()))
		case err == nil && lost:
			log.Info("quorum is back", zap.String("member", st.Name()))
			end = q.begin()
		}
		select {
		case <-time.After(quorumInterval):
		case <-ctx.Done():
			return
		}
	}
}

func noQuorum(member string) error {
	err := status(http.StatusServiceUnavailable, metav1.StatusReasonServiceUnavailable,
		"member %q has no quorum, or has fallen behind it: retry, or use another control plane", member)
	err.ErrStatus.Details = &metav1.StatusDetails{RetryAfterSeconds: 1, Causes: []metav1.StatusCause{{Type: agentapi.NoQuorumCause}}}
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
