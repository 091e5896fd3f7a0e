package concurrency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/internal/turns"
)

// Store is the subset of the methods of [store.Store] that this package uses.
type Store interface {
	Txn(ctx context.Context, txn store.Txn) (store.TxnResult, error)
	Watch(ctx context.Context, req store.WatchRequest) (*store.Watcher, error)
	Grant(ctx context.Context, id int64, ttl time.Duration) (store.Lease, error)
	KeepAlive(ctx context.Context, id int64) (store.Lease, error)
	Revoke(ctx context.Context, id int64) (int64, error)
}

// SessionConfig configures a [Session]. The zero value is valid.
type SessionConfig struct {
	// TTL is how long the session's locks are held after its process dies or is partitioned. Zero means one minute;
	// other values below one second are rejected. A session that cannot renew its lease ends after 90% of the TTL, which
	// leaves the rest for its work to stop. Use at least 10 seconds for a session that must survive the crash of a
	// replicated store's leader: a renewal can then take five seconds, or more after a split vote, and a tenth of the TTL
	// may have passed since the last one. Each election of the store starts a TTL below ten minutes over.
	TTL time.Duration
	// Lease is the ID of an existing lease to resume, along with its locks, its leaderships and its original TTL. The
	// session that held it must have ended, because the store cannot distinguish two sessions with the same lease. Zero
	// means that a new lease is granted.
	Lease int64
}

const (
	defaultTTL = time.Minute
	minTTL     = time.Second
	// revokeTimeout bounds Close. A lease that cannot be revoked expires.
	revokeTimeout = 5 * time.Second
)

// Session is a lease that is renewed in the background. Mutexes and elections are tied to its lifetime.
type Session struct {
	store Store
	lease store.Lease
	// Goroutines that lock the same name through one session write the same key, so the store cannot tell them apart and they must
	// exclude each other here.
	turns turns.ByKey
	close func(revoke bool) error

	ctx  context.Context // ends with the session
	end  context.CancelCauseFunc
	held context.Context // done once the lease is no longer renewed; operations in progress finish until then
	drop context.CancelCauseFunc

	mu      sync.Mutex
	until   time.Time      // the session ends then, a margin before the store can expire the lease
	failure error          // of the last attempt to renew the lease
	running sync.WaitGroup // operations in progress
}

// NewSession grants a lease and keeps it alive until the session is closed or lost. The context applies only to the
// creation of the session. If cfg.Lease names a lease that has expired or was revoked, NewSession returns
// [store.ErrLeaseNotFound].
func NewSession(ctx context.Context, s Store, cfg SessionConfig) (*Session, error) {
	if cfg.TTL != 0 && cfg.TTL < minTTL {
		return nil, &store.Error{Op: "session", Err: fmt.Errorf(
			"%w: TTL is %v, want %v or more, or 0 for %v", store.ErrConfig, cfg.TTL, minTTL, defaultTTL)}
	}
	var lease store.Lease
	var err error
	began := time.Now() // the store counts from a later moment
	if cfg.Lease != 0 {
		lease, err = s.KeepAlive(ctx, cfg.Lease)
	} else {
		lease, err = s.Grant(ctx, 0, cmp.Or(cfg.TTL, defaultTTL))
	}
	if err != nil {
		return nil, err
	}
	session := &Session{store: s, lease: lease}
	session.until = session.validUntil(began)
	session.held, session.drop = context.WithCancelCause(context.WithoutCancel(ctx))
	session.ctx, session.end = context.WithCancelCause(session.held)
	kept := make(chan struct{})
	go func() {
		defer close(kept)
		session.keep(began)
	}()
	var once sync.Once
	session.close = func(revoke bool) (err error) {
		once.Do(func() { err = session.finish(revoke, kept) })
		return err
	}
	return session, nil
}

// Lease returns the ID of the session's lease. Use it for keys that should be deleted when the session ends, or as
// SessionConfig.Lease.
func (s *Session) Lease() int64 { return s.lease.ID }

// Context returns a context that is canceled when the session ends. Its [context.Cause] is the error that [Session.Err]
// returns.
func (s *Session) Context() context.Context { return s.ctx }

// Err returns nil while the session is alive. Afterward it returns an error that wraps [ErrSessionEnded] and gives the
// reason. Err checks the clock, so a process that was paused detects the expiry even before its timers fire.
func (s *Session) Err() error {
	s.expired()
	return context.Cause(s.ctx)
}

// Close ends the session and revokes its lease, which immediately releases its locks and leaderships. If the store does
// not respond within five seconds, the lease is left to expire. Close does nothing after [Session.Orphan].
func (s *Session) Close() error { return s.close(true) }

// Orphan ends the session without revoking its lease. A new session can resume the lease, along with everything
// attached to it, before the TTL expires.
func (s *Session) Orphan() { _ = s.close(false) }

func (s *Session) finish(revoke bool, kept <-chan struct{}) error {
	closed := fmt.Errorf("%w: it was closed", ErrSessionEnded)
	s.mu.Lock() // no operation starts after this
	s.end(closed)
	s.mu.Unlock()
	if revoke {
		s.drop(closed) // revoking the lease undoes the operations in progress
	}
	s.running.Wait()
	s.drop(closed)
	<-kept
	if !revoke {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), revokeTimeout)
	defer cancel()
	if _, err := s.store.Revoke(ctx, s.lease.ID); !errors.Is(err, store.ErrLeaseNotFound) {
		return err
	}
	return nil
}

// interval is the time from one attempt to renew the lease to the next. An outage can begin just before one, so the session survives any
// that is shorter than its TTL minus the margin and the interval.
func (s *Session) interval() time.Duration { return s.lease.TTL / 10 }

// margin is how long before its lease a session ends: the time that an owner has to stop before its successor starts.
func (s *Session) margin() time.Duration { return s.lease.TTL / 10 }

// validUntil returns the end of a session whose last successful renewal began at the given time.
func (s *Session) validUntil(began time.Time) time.Time { return began.Add(s.lease.TTL - s.margin()) }

// keep renews the lease, which was last renewed at began, until the session ends or renewal becomes impossible.
func (s *Session) keep(began time.Time) {
	for {
		timer := time.NewTimer(min(time.Until(began.Add(s.interval())), time.Until(s.deadline())))
		select {
		case <-s.held.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
		if s.expired() {
			return
		}

		began = time.Now()
		ctx, cancel := context.WithDeadline(s.held, s.deadline())
		err := s.renew(ctx)
		cancel()

		s.mu.Lock()
		s.failure = err
		if err == nil {
			s.until = s.validUntil(began)
		}
		s.mu.Unlock()
	}
}

// renew renews the lease once, and ends the session if that has become impossible.
func (s *Session) renew(ctx context.Context) error {
	_, err := s.store.KeepAlive(ctx, s.lease.ID)
	if final(err) {
		s.drop(fmt.Errorf("%w: %w", ErrSessionEnded, err))
	}
	return err
}

// final reports whether a lease can no longer be renewed through this store.
func final(err error) bool {
	for _, kind := range []error{store.ErrLeaseNotFound, store.ErrClosed, store.ErrFailed, store.ErrNotMember} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

func (s *Session) deadline() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.until
}

// expired ends the session if its lease may be about to expire.
func (s *Session) expired() bool {
	s.mu.Lock()
	until, failure := s.until, s.failure
	s.mu.Unlock()
	if time.Now().Before(until) {
		return false
	}
	why := fmt.Errorf("%w: its lease was not renewed for %v minus a margin of %v", ErrSessionEnded, s.lease.TTL, s.margin())
	if failure != nil {
		why = fmt.Errorf("%w: %v", why, failure) //nolint:errorlint // a deadline here is not the caller's
	}
	s.drop(why)
	return true
}

// start runs f, which must return once held is done. If the session has ended, it runs nothing and returns false.
func (s *Session) start(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.running.Go(f)
	return true
}

// write runs f with a context that is not canceled with ctx: an abandoned write still completes now, rather than at some later time when it
// could undo another.
func (s *Session) write(ctx context.Context, f func(ctx context.Context) error) error {
	done := make(chan error, 1)
	if !s.start(func() { done <- f(s.held) }) {
		return context.Cause(s.ctx)
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// takeTurn waits for the turn at key. With try it fails with ErrLocked instead.
func (s *Session) takeTurn(ctx context.Context, key string, try bool) error {
	if !try {
		return s.turns.Take(ctx, key)
	}
	if !s.turns.TryTake(key) {
		return ErrLocked
	}
	return nil
}

// bind returns a context that is canceled when ctx is done or the session ends.
func (s *Session) bind(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}
