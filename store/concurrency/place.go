package concurrency

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/keelson-dev/keelson/store"
)

// place is a session's key in the queue below a name. The session whose key was created first is the owner: it holds the lock, or leads.
type place struct {
	session *Session
	name    string
	key     string // as in etcd's client: name, slash, lease ID in hexadecimal

	mu        sync.Mutex
	revision  int64      // that created the key; 0 while this is not the owner
	ownership *ownership // the current or the last one; nil before the first
}

func newPlace(s *Session, name string) place {
	return place{session: s, name: name, key: name + "/" + strconv.FormatInt(s.lease.ID, 16)}
}

// Key returns the store key that the session holds while it owns or waits for the name.
func (p *place) Key() string { return p.key }

// Revision returns the fencing token, which is the revision at which the key was created, or 0 if this handle is not
// the owner. Each owner has a higher token than all earlier owners, so a system that remembers the highest token it has
// seen can reject requests from a former owner. An owner that has lost its key may still have its token: Context reports the loss.
func (p *place) Revision() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.revision
}

// IsOwner returns a transaction comparison that succeeds only while this handle is the owner. Use it to fence writes to
// the store: a guarded write has no effect if the process has lost its session but has not noticed yet.
func (p *place) IsOwner() store.Compare {
	revision := p.Revision()
	if revision == 0 {
		revision = -1 // no key has it, and a missing one has 0
	}
	return p.created(revision)
}

func (p *place) created(revision int64) store.Compare {
	return store.Compare{Key: []byte(p.key), Target: store.CompareCreate, Number: revision}
}

// enter waits until this place is the owner. With try it fails with ErrLocked instead.
func (p *place) enter(ctx context.Context, value string, try bool) error {
	if p.name == "" {
		return store.ErrEmptyKey
	}
	s := p.session
	ctx, cancel := s.bind(ctx)
	defer cancel()
	if err := s.takeTurn(ctx, p.key, try); err != nil {
		return err
	}
	won, failed := make(chan int64), make(chan error, 1)
	if !s.start(func() {
		revision, err := p.queue(ctx, value, try)
		if err == nil {
			select {
			case won <- revision:
				return
			case <-ctx.Done(): // the caller has given up
				err = ctx.Err()
			}
		}
		if revision != 0 || !errors.Is(err, ErrLocked) { // otherwise there is no key
			_, _ = p.remove(s.held) // on failure, the key expires with the lease
		}
		s.turns.Give(p.key)
		failed <- err
	}) {
		return context.Cause(s.ctx)
	}
	select {
	case revision := <-won:
		p.acquire(revision)
		return s.Err() // this process may have been paused since
	case err := <-failed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// queue puts the key and waits until there is no older one, or ctx is done. It returns the revision that created the key, if any, even with
// an error. With try it does not wait, and puts the key only if there is no other.
func (p *place) queue(ctx context.Context, value string, try bool) (revision int64, err error) {
	s := p.session
	put := store.Op{Put: &store.PutRequest{Key: []byte(p.key), Value: []byte(value), Lease: s.lease.ID}}
	get := store.Op{Range: &store.RangeRequest{Key: []byte(p.key)}}
	key, end := below(p.name)
	txn := store.Txn{
		Compares: []store.Compare{{Key: key, End: end, Target: store.CompareCreate}}, // there is no key
		Then:     []store.Op{put, get},
		Else:     []store.Op{put, get}, // an existing key, from an earlier session with this lease, keeps its place
	}
	if try {
		txn.Else = []store.Op{get}
	}
	res, err := s.store.Txn(s.held, txn)
	if err != nil {
		return 0, err
	}
	own := res.Responses[len(res.Responses)-1].Range.KVs
	if len(own) == 0 {
		return 0, ErrLocked
	}
	revision = own[0].CreateRevision
	if res.Succeeded {
		return revision, nil
	}

	waiting := newOwnership(ctx)
	defer waiting.end(nil)
	if !try {
		s.start(func() { p.monitor(waiting, revision) })
	}
	err = p.awaitOlder(waiting.ctx, revision, try)
	if cause := context.Cause(waiting.ctx); errors.Is(cause, ErrNotOwner) && ctx.Err() == nil {
		err = cause
	}
	if errors.Is(err, ErrNotOwner) {
		_ = s.renew(ctx) // ends the session if the key went with its lease, so that the caller does not try again in it
	}
	return revision, err
}

// awaitOlder waits until there is no key older than the one that revision created. With try it fails with ErrLocked instead.
func (p *place) awaitOlder(ctx context.Context, revision int64, try bool) error {
	s := p.session
	for {
		older := store.RangeRequest{MaxCreateRevision: revision - 1, SortDescend: true}
		before, at, err := find(ctx, s.store, p.name, older, p.created(revision))
		switch {
		case err != nil || before == nil:
			return err
		case before.Lease == s.lease.ID:
			return fmt.Errorf("%w: this session has %q, and would wait for itself", store.ErrInvalid, before.Key)
		case try:
			return ErrLocked
		}
		if _, err := await(ctx, s.store, store.WatchRequest{Key: before.Key, Revision: at + 1, NoPut: true}); err != nil {
			return err
		}
	}
}

// leave releases what enter acquired. The release completes even if ctx is done first.
func (p *place) leave(ctx context.Context) error {
	if !p.release() {
		return ErrNotOwner
	}
	return p.session.write(ctx, func(ctx context.Context) error {
		defer p.session.turns.Give(p.key)
		found, err := p.remove(ctx)
		if err == nil && !found {
			err = deleted([]byte(p.key))
		}
		return err
	})
}

// lose is called when the key that revision created is gone although the session is alive.
func (p *place) lose(revision int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.revision == revision { // and it has not been released since
		p.revision = 0
		p.ownership.end(deleted([]byte(p.key)))
		p.session.turns.Give(p.key)
	}
}

func (p *place) remove(ctx context.Context) (found bool, err error) {
	res, err := p.session.store.Txn(ctx, store.Txn{Then: []store.Op{{Delete: &store.DeleteRequest{Key: []byte(p.key)}}}})
	return err == nil && res.Responses[0].Delete.Deleted > 0, err
}

func deleted(key []byte) error { return fmt.Errorf("%w: %q was deleted", ErrNotOwner, key) }

// fail returns the error for a method that needs the session.
func (p *place) fail(ctx context.Context, op string, err error) error {
	if ended := p.session.Err(); err != nil && ended != nil {
		err = ended
	}
	return fail(ctx, op, p.name, err)
}

// fail returns the error for a method: that of ctx, or one that reports what failed and why.
func fail(ctx context.Context, op, name string, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return &store.Error{Op: op, Key: name, Err: err}
}

// below returns the key range of a name.
func below(name string) (key, end []byte) {
	key = []byte(name + "/")
	return key, store.PrefixEnd(key)
}

// find returns the oldest key below name that matches req, or nil, and the revision of that read. It fails with ErrNotOwner if one of the
// comparisons fails.
func find(ctx context.Context, s Store, name string, req store.RangeRequest, compares ...store.Compare) (*store.KV, int64, error) {
	req.Key, req.End = below(name)
	req.SortBy, req.Limit = store.SortByCreate, 1
	res, err := s.Txn(ctx, store.Txn{Compares: compares, Then: []store.Op{{Range: &req}}})
	switch {
	case err != nil:
		return nil, 0, err
	case !res.Succeeded:
		return nil, 0, deleted(compares[0].Key)
	}
	kvs := res.Responses[0].Range.KVs
	if len(kvs) == 0 {
		return nil, res.Revision, nil
	}
	if kvs[0].Lease == 0 {
		return nil, 0, fmt.Errorf("%w: %q is no session's and would stay for ever; choose a name that nothing else is stored below",
			store.ErrInvalid, kvs[0].Key)
	}
	return &kvs[0], res.Revision, nil
}

// await returns after an event. It may return without one, and then the caller must read again.
func await(ctx context.Context, s Store, req store.WatchRequest) (event bool, err error) {
	w, err := s.Watch(ctx, req)
	if err == nil {
		_, err = w.Next(ctx)
		_ = w.Close()
	}
	if errors.Is(err, store.ErrCompacted) || errors.Is(err, store.ErrClosed) {
		return false, nil // the history is gone or the store has stopped; the next read shows which
	}
	return err == nil, err
}
