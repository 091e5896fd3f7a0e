package concurrency

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/store"
)

// ownership is one period of holding a lock, leading an election, or having a place in their queue.
type ownership struct {
	ctx context.Context // a child of the session's
	end context.CancelCauseFunc
}

func newOwnership(parent context.Context) ownership {
	ctx, end := context.WithCancelCause(parent)
	return ownership{ctx: ctx, end: end}
}

// Context returns a context that is canceled when the current ownership ends. Call it after each Lock or Campaign, and run the owner's
// work under it. It is already canceled if this handle is not the owner.
//
// Its [context.Cause] wraps [ErrNotOwner] after Unlock or Resign, or if the key was deleted, as by revoking its lease. It wraps
// [ErrSessionEnded] if the session ended first, such as on a member that was cut off. A Mutex that has lost its lock must
// still be unlocked before it is locked again.
func (p *place) Context() context.Context {
	p.session.expired()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ownership == nil {
		never := newOwnership(context.Background())
		never.end(ErrNotOwner)
		return never.ctx
	}
	return p.ownership.ctx
}

// acquire begins the ownership of the key that revision created.
func (p *place) acquire(revision int64) {
	o := newOwnership(p.session.ctx)
	p.mu.Lock()
	p.revision, p.ownership = revision, &o
	p.mu.Unlock()
	p.session.start(func() { p.monitor(o, revision) })
}

// release ends the ownership, and reports whether there was one.
func (p *place) release() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.revision == 0 {
		return false
	}
	p.revision = 0
	p.ownership.end(fmt.Errorf("%w: %q was released", ErrNotOwner, p.name))
	return true
}

// monitor ends o when its key is deleted. It leaves the turn to Unlock: if another goroutine could lock the same Mutex before that, the
// late Unlock would release the new owner's lock.
func (p *place) monitor(o ownership, revision int64) {
	s := p.session
	for seen := revision; o.ctx.Err() == nil; {
		var err error
		seen, err = p.awaitDeletion(o.ctx, revision, seen)
		switch {
		case errors.Is(err, ErrNotOwner):
			o.end(err)
			if s.turns.Contended(p.key) { // these waiters have no key to watch, so only the session's end tells them of a revocation
				_ = s.renew(s.ctx)
			}
		case final(err):
			s.drop(fmt.Errorf("%w: %w", ErrSessionEnded, err))
		case err != nil:
			select {
			case <-time.After(s.interval()):
			case <-o.ctx.Done():
			}
		}
	}
}

// awaitDeletion returns ErrNotOwner once the key that revision created, which existed at seen, is gone. If the watch is interrupted, it
// returns the newest revision at which the key is known to have existed.
func (p *place) awaitDeletion(ctx context.Context, revision, seen int64) (int64, error) {
	s, key := p.session.store, []byte(p.key)
	gone, err := await(ctx, s, store.WatchRequest{Key: key, Revision: seen + 1, NoPut: true})
	if err != nil {
		return seen, err
	}
	if gone {
		return seen, deleted(key)
	}
	res, err := s.Txn(ctx, store.Txn{Compares: []store.Compare{p.created(revision)}})
	switch {
	case err != nil:
		return seen, err
	case !res.Succeeded:
		return seen, deleted(key)
	}
	return res.Revision, nil
}
