package dircache

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
)

var (
	// ErrReleased is returned by Get for a lease that is released before or during the call.
	ErrReleased = errors.New("the function that got this Task has returned")

	errRecursive = errors.New("the function that fills a key has asked for the same key")
)

// Lease keeps entries from being evicted.
type Lease struct {
	cache  *Cache
	ids    map[string]bool // guarded by cache.mu; nil after Release
	active context.Context // canceled by Release
	cancel context.CancelFunc
}

// NewLease returns a lease that has the given IDs, from [Lease.IDs].
func (c *Cache) NewLease(ids ...string) *Lease {
	l := &Lease{cache: c, ids: map[string]bool{}}
	l.active, l.cancel = context.WithCancel(context.Background())

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		l.add(id)
	}
	return l
}

// filling is the key of a context value that marks the fill of an ID.
type filling string

// Get adds the entry for a key in a scope to the lease, and returns the path of its content. If it is missing, Get calls fill, or waits for
// the caller that does. When that fill fails or its context is canceled, one of the waiting callers begins its own.
func (l *Lease) Get(ctx context.Context, scope, key string, fill Fill) (string, error) {
	id := idOf(scope, key)
	if ctx.Value(filling(id)) != nil {
		return "", errRecursive
	}
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, filling(id), true))
	defer cancel(nil)
	defer context.AfterFunc(l.active, func() { cancel(ErrReleased) })()

	for ctx.Err() == nil {
		switch dir, turn, mine := l.find(id); {
		case dir != "" && dir.isMissing(): // an administrator has removed it
			l.cache.forget(dir)
		case dir != "":
			dir.touch()
			return dir.content(), nil
		case mine:
			return l.fillInTurn(ctx, id, turn, fill)
		case turn == nil:
			return "", ErrReleased
		default:
			select {
			case <-turn:
			case <-ctx.Done():
			}
		}
	}
	return "", context.Cause(ctx)
}

// find adds an entry to the lease and returns its directory. Without an entry, it returns the turn of the caller that fills it, which may
// be this one. For a released lease, it returns neither.
func (l *Lease) find(id string) (dir directory, turn chan struct{}, mine bool) {
	c := l.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case l.ids == nil:
		return "", nil, false
	case c.entries[id] != nil:
		l.add(id)
		return c.entries[id].dir, nil, false
	case c.fills[id] != nil:
		return "", c.fills[id], false
	}
	c.fills[id] = make(chan struct{})
	return "", c.fills[id], true
}

func (l *Lease) fillInTurn(ctx context.Context, id string, turn chan struct{}, fill Fill) (string, error) {
	c := l.cache
	passTurn := sync.OnceFunc(func() {
		c.mu.Lock()
		delete(c.fills, id)
		c.mu.Unlock()
		close(turn)
	})
	defer passTurn()
	defer context.AfterFunc(ctx, passTurn)() // a fill that ignores its context must not block the others

	dir, err := c.fillWithRetries(ctx, id, fill)
	if err != nil {
		return "", err
	}
	if err := l.publish(ctx, dir); err != nil {
		c.discard(dir)
		return "", err
	}
	return dir.content(), nil
}

// publish turns a complete directory into an entry of the lease, unless the turn may have passed to another caller.
func (l *Lease) publish(ctx context.Context, dir directory) error {
	c := l.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case l.ids == nil:
		return ErrReleased
	}
	c.entries[dir.id()] = &entry{dir: dir}
	l.add(dir.id())
	return nil
}

// add needs cache.mu.
func (l *Lease) add(id string) {
	if !l.ids[id] {
		l.ids[id] = true
		l.cache.leases[id]++
	}
}

// IDs returns the IDs of the lease's entries, in order. A nil or released lease has none.
func (l *Lease) IDs() []string {
	if l == nil {
		return nil
	}
	l.cache.mu.Lock()
	defer l.cache.mu.Unlock()
	return slices.Sorted(maps.Keys(l.ids))
}

// IsIntact reports whether each of the lease's IDs has an entry. A restored lease may lack some, if an administrator has removed them.
func (l *Lease) IsIntact() bool {
	if l == nil {
		return true
	}
	l.cache.mu.Lock()
	defer l.cache.mu.Unlock()
	for id := range l.ids {
		if l.cache.entries[id] == nil {
			return false
		}
	}
	return true
}

// Release gives up the lease's entries, and cancels its calls of Get. It may be called repeatedly, and for a nil lease.
func (l *Lease) Release() {
	if l == nil {
		return
	}
	l.cancel()

	c := l.cache
	var used []directory
	c.mu.Lock()
	c.uses++
	for id := range l.ids {
		if c.leases[id]--; c.leases[id] == 0 {
			delete(c.leases, id)
		}
		if e := c.entries[id]; e != nil {
			e.lastUse, used = c.uses, append(used, e.dir)
		}
	}
	l.ids = nil
	c.mu.Unlock()

	for _, dir := range used {
		dir.touch()
	}
}

// forget removes what is left of an entry.
func (c *Cache) forget(dir directory) {
	c.mu.Lock()
	if e := c.entries[dir.id()]; e != nil && e.dir == dir {
		delete(c.entries, dir.id())
	}
	c.mu.Unlock()
	c.discard(dir)
}
