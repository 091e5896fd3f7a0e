package storeloop

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/reconcile/internal/candidacy"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/concurrency"
)

// Election returns a function for reconcile.Config.Lead that campaigns in the named [concurrency.Election], and publishes
// candidate as the leader's value. The ttl is that of [concurrency.SessionConfig]: how long a crashed or partitioned leader delays
// its successor, where 0 means one minute.
//
// Each call of Election creates one candidate. Loops that share the result lead together, and the last to stop hands over at once.
// If one resigns because of an unhealthy source, the term ends for all of them. To fail over alone, it needs its own election.
// A loop whose resign is replaced with nil keeps the term for all of them.
func Election(s *store.Store, name, candidate string, ttl time.Duration) reconcile.LeadFunc {
	e := &elector{store: s, name: name, candidate: candidate, ttl: ttl, turn: make(chan struct{}, 1)}
	return e.lead
}

// elector campaigns for the loops that share it.
type elector struct {
	store           *store.Store
	name, candidate string
	ttl             time.Duration

	turn  chan struct{} // full while a loop is in lead; it guards the fields below
	term  *term         // the latest; nil before the first
	lease int64         // of the latest campaign; 0 before the first
}

func (e *elector) lead(ctx context.Context) (context.Context, func(), error) {
	if e.store == nil || e.name == "" {
		return nil, nil, reconcile.Terminal(errors.New("storeloop.Election needs a store and a name that is not empty"))
	}
	select {
	case e.turn <- struct{}{}:
		defer func() { <-e.turn }()
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	loop := candidacy.Of(ctx)
	if e.term == nil || !e.term.join(loop) {
		if err := e.awaitHandover(ctx); err != nil {
			return nil, nil, err
		}
		won, err := e.campaign(ctx)
		if err != nil {
			return nil, nil, classify(err)
		}
		e.term, won.loops = won, []*candidacy.Candidacy{loop}
	}
	t := e.term
	return t.ctx, sync.OnceFunc(func() {
		if t.leave(loop) {
			e.withdraw(ctx, t.session)
		}
	}), nil
}

// awaitHandover waits until the previous term's leadership is released or lost. A campaign revokes its lease, which must not happen while
// loops are still stopping under its protection.
func (e *elector) awaitHandover(ctx context.Context) error {
	if e.term == nil {
		return nil
	}
	select {
	case <-e.term.owned.Done():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (e *elector) campaign(ctx context.Context) (*term, error) {
	session, err := e.newSession(ctx)
	if err != nil {
		return nil, err
	}
	connected, cancel := e.store.WithLeader(ctx) // a standby without quorum is not healthy
	defer cancel()
	election := concurrency.NewElection(session, e.name)
	if err := election.Campaign(connected, e.candidate); err != nil {
		e.withdraw(ctx, session)
		return nil, cmp.Or(context.Cause(connected), err)
	}
	t := &term{owned: election.Context(), session: session}
	t.ctx, t.end = context.WithCancel(context.WithValue(t.owned, fenceKey{}, election.IsOwner()))
	return t, nil
}

// newSession first revokes the previous lease. Leases do not expire without quorum, so it could block all candidates for another TTL.
func (e *elector) newSession(ctx context.Context) (*concurrency.Session, error) {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	if e.lease != 0 {
		connected, cancel := e.store.WithLeader(ctx)
		defer cancel()
		if _, err := e.store.Revoke(connected, e.lease); err != nil && !errors.Is(err, store.ErrLeaseNotFound) {
			return nil, cmp.Or(context.Cause(connected), err)
		}
	}
	session, err := concurrency.NewSession(ctx, noRevoke{e.store}, concurrency.SessionConfig{TTL: e.ttl})
	if err == nil {
		e.lease = session.Lease()
	}
	return session, err
}

// withdraw ends the session of a loop that runs under ctx.
func (e *elector) withdraw(ctx context.Context, session *concurrency.Session) {
	_ = session.Close()
	if ctx.Err() == nil && !e.store.HasLeader() {
		return // the next campaign revokes the lease, and waiting here would hide the outage from Health
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), quorumTimeout)
	defer cancel()
	_, _ = e.store.Revoke(ctx, session.Lease()) // a lease that cannot be revoked expires
}

// noRevoke leaves revoking to the elector, so that closing a session never waits for quorum. Session.Orphan would wait for its writes.
type noRevoke struct{ *store.Store }

func (noRevoke) Revoke(context.Context, int64) (int64, error) { return 0, nil }

// term is one period of leadership.
type term struct {
	owned   context.Context // the election's
	ctx     context.Context // the loops'; a child of owned
	end     context.CancelFunc
	session *concurrency.Session

	mu    sync.Mutex
	loops []*candidacy.Candidacy // of those that have yet to resign; once empty, it stays so
}

// join returns false if the term is over.
func (t *term) join(loop *candidacy.Candidacy) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.loops) == 0 || t.ctx.Err() != nil {
		return false
	}
	t.loops = append(t.loops, loop)
	return true
}

// leave ends the term for the other loops too if this one is unfit. If one of them cannot resign, the handover would never complete.
func (t *term) leave(loop *candidacy.Candidacy) (last bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := slices.Index(t.loops, loop)
	t.loops = slices.Delete(t.loops, at, at+1)

	isKept := slices.ContainsFunc(t.loops, func(other *candidacy.Candidacy) bool { return other.CannotResign.Load() })
	if loop.Unfit.Load() && !isKept {
		t.end()
	}
	return len(t.loops) == 0
}

type fenceKey struct{}

// Fence returns a comparison that holds only during the term of [Election] that ctx belongs to. Add it to the transactions of
// a reconcile, so that a former leader cannot write before it has noticed its loss. It fails for any other context.
func Fence(ctx context.Context) (store.Compare, error) {
	fence, ok := ctx.Value(fenceKey{}).(store.Compare)
	if !ok {
		return fence, errors.New("storeloop.Fence needs the context of a reconcile whose Config.Lead is a storeloop.Election")
	}
	return fence, nil
}
