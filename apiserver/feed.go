package apiserver

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// feed follows the whole store with one watcher and hands each change to the cache of its kind. Its position is the
// revision up to which every cache is complete, so that waiting for a revision is one wait whatever the kind.
type feed struct {
	server  *Server
	routes  router
	at      atomic.Int64
	defined map[string]*defined // by key, of definitions; the feed's own
	over    context.Context     // has ended: what it is given to waits for nobody

	retained retained
	pull     func() error // brings the caches up to date; nil unless the server is passive

	mu       sync.Mutex
	moved    chan struct{}       // closed when the position moves; nil while nobody waits
	expected map[string]*written // writes of this process whose event has not come yet
}

// written is an object on its way to the store: when its event comes, the cache adopts it instead of decoding.
type written struct {
	obj   kind.Instance
	value []byte     // as it is stored
	kind  *kind.Kind // the stored version
	size  int64      // see cache.charge
	cost  int64      // see entry.cost
	once  sync.Once

	version string // its resourceVersion; empty means the revision
}

// finish gives the object its version. The writer and the feed both call it, before anybody else sees the object.
func (w *written) finish(revision int64) {
	w.once.Do(func() { w.obj.SetResourceVersion(cmp.Or(w.version, client.FormatRevision(revision))) })
}

func newFeed(s *Server, kinds *kind.Set) (*feed, error) {
	over, end := context.WithCancel(context.Background())
	end()
	f := &feed{server: s, routes: router{}, expected: make(map[string]*written), defined: make(map[string]*defined), over: over}
	f.retained.limit = max(s.memory/cacheShare, s.cfg.HistoryBytes)
	first, err := f.serve(&served{kinds: kinds}, nil, nil)
	if err != nil {
		return nil, err
	}
	for _, c := range first.caches {
		if err := f.routes.add(c); err != nil {
			return nil, err
		}
	}
	s.served.Store(first)
	return f, nil
}

// run fills the caches and follows the store until something ends it.
func (f *feed) run(ctx context.Context) error {
	w, err := f.open(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }()
	for {
		if err := f.step(ctx, w); err != nil {
			return err
		}
	}
}

// open fills the caches and makes the server ready. The watcher has all later changes.
func (f *feed) open(ctx context.Context) (*store.Watcher, error) {
	revision, err := f.load(ctx)
	if err != nil {
		return nil, err
	}
	w, err := f.server.store.Watch(ctx, store.WatchRequest{Key: []byte{0}, End: []byte{0}, Revision: revision + 1})
	if err != nil {
		return nil, err
	}
	f.advance(revision)
	select {
	case <-f.server.ready:
	default:
		f.server.serving.Store(true)
		close(f.server.ready)
	}
	return w, nil
}

// step waits for changes and applies them to the caches.
func (f *feed) step(ctx context.Context, w *store.Watcher) error {
	batch, err := w.Next(ctx)
	if err != nil {
		return err
	}
	if err := f.dispatch(ctx, batch.Events); err != nil {
		return err
	}
	f.server.warnOfQuota()
	f.advance(batch.Revision)
	return nil
}

// load reads everything at one revision.
func (f *feed) load(ctx context.Context) (int64, error) {
	res, err := f.server.store.Range(ctx, store.RangeRequest{Key: []byte{0}, End: []byte{0}})
	if err != nil {
		return 0, err
	}
	if err := f.define(res.KVs); err != nil {
		return 0, err
	}
	found := make(map[*cache][]*entry)
	f.server.quota.others = map[string]int64{}
	for i := range res.KVs {
		kv := &res.KVs[i]
		if c := f.routes.find(string(kv.Key)); c == nil {
			f.server.quota.setOther(string(kv.Key), kv)
		} else {
			found[c] = append(found[c], f.reuse(c, kv))
		}
	}
	for _, c := range f.server.served.Load().caches {
		if err := c.reset(found[c], res.Revision); err != nil {
			return 0, err
		}
	}
	f.server.quota.recount(f.server.served.Load())
	f.mu.Lock()
	clear(f.expected) // what was written before is in the caches, its events will not come
	f.mu.Unlock()
	return res.Revision, nil
}

// reuse returns the cache's entry if it is current, so that reading everything again does not take twice the memory, and else decodes.
func (f *feed) reuse(c *cache, kv *store.KV) *entry {
	if e := c.get(string(kv.Key)); e != nil && e.rev == kv.ModRevision && bytes.Equal(e.raw, kv.Value) {
		return e
	}
	return f.decode(c, kv)
}

// dispatch hands the events of whole transactions on, one revision after the other.
func (f *feed) dispatch(ctx context.Context, events []store.Event) error {
	for len(events) > 0 {
		revision, n := events[0].KV.ModRevision, 1
		for n < len(events) && events[n].KV.ModRevision == revision {
			n++
		}
		if err := f.transaction(ctx, revision, events[:n]); err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}

func (f *feed) transaction(ctx context.Context, revision int64, events []store.Event) error {
	type part struct {
		cache *cache
		puts  []*entry
		gone  []*entry
	}
	var parts []part
	for i := range events {
		key := string(events[i].KV.Key)
		c := f.routes.find(key)
		if c == nil {
			if events[i].Type == store.EventPut {
				f.server.quota.setOther(key, events[i].KV)
			} else {
				f.server.quota.setOther(key, nil)
			}
			continue
		}
		at := -1
		for j := range parts {
			if parts[j].cache == c {
				at = j
			}
		}
		if at < 0 {
			parts = append(parts, part{cache: c})
			at = len(parts) - 1
		}
		e := &entry{key: key}
		if events[i].Type == store.EventPut {
			e = f.adopt(c, key, events[i].KV)
		}
		if e.obj != nil {
			parts[at].puts = append(parts[at].puts, e)
		} else {
			parts[at].gone = append(parts[at].gone, e)
		}
	}
	for _, p := range parts { // before a definition in the same transaction ends their watches
		if f.isDefinition(p.cache) {
			continue
		}
		if err := p.cache.apply(revision, p.puts, p.gone); err != nil {
			return err
		}
	}
	fill := func(c *cache) error { return f.fill(ctx, c, revision) }
	for _, p := range parts { // before a reader can see a definition, its kinds are served
		if !f.isDefinition(p.cache) {
			continue
		}
		for _, e := range p.puts {
			if err := f.redefine(e.key, e.obj, fill); err != nil {
				return err
			}
		}
		for _, e := range p.gone {
			if err := f.redefine(e.key, nil, fill); err != nil {
				return err
			}
		}
		if err := p.cache.apply(revision, p.puts, p.gone); err != nil {
			return err
		}
	}
	return nil
}

// adopt takes the object of the process that wrote it, or decodes.
func (f *feed) adopt(c *cache, key string, kv *store.KV) *entry {
	f.mu.Lock()
	w := f.expected[key]
	if w != nil && w.kind == c.kind && bytes.Equal(w.value, kv.Value) {
		delete(f.expected, key)
	} else {
		w = nil
	}
	f.mu.Unlock()
	if w == nil {
		return f.decode(c, kv)
	}
	w.finish(kv.ModRevision)
	e := c.entry(key, w.obj, kv)
	e.size, e.cost = w.size, w.cost
	e.enc.Checked(true) // the bytes were made of this object
	return e
}

// decode makes an entry of what the store holds, without an object when it can't be read: who asks for it hears why. So does an object that a
// webhook has to convert, for which the feed can't wait; it is converted when it is first asked for.
func (f *feed) decode(c *cache, kv *store.KV) *entry {
	e, err := c.decode(f.over, kv)
	if err == nil {
		return e
	}
	if !c.awaited(err) {
		f.server.log.Error("an object in the store cannot be read",
			zap.Stringer("kind", c.kind), zap.ByteString("key", kv.Key), zap.Int64("revision", kv.ModRevision), zap.Error(err))
	}
	return &entry{key: string(kv.Key), rev: kv.ModRevision, raw: kv.Value}
}

// expect announces a write. The object and the bytes are the feed's from here on.
func (f *feed) expect(key string, w *written) {
	f.mu.Lock()
	f.expected[key] = w
	f.mu.Unlock()
}

// forget takes an announcement back, because the write did not happen.
func (f *feed) forget(key string, w *written) {
	f.mu.Lock()
	if f.expected[key] == w {
		delete(f.expected, key)
	}
	f.mu.Unlock()
}

func (f *feed) position() int64 { return f.at.Load() }

func (f *feed) advance(revision int64) {
	f.mu.Lock()
	f.at.Store(max(f.at.Load(), revision))
	moved := f.moved
	f.moved = nil
	f.mu.Unlock()
	if moved != nil {
		close(moved)
	}
}

// wait returns when the caches have everything up to revision.
func (f *feed) wait(ctx context.Context, revision int64) error {
	if f.pull != nil {
		if err := f.pull(); err != nil {
			return err
		}
	}
	for {
		if f.at.Load() >= revision {
			return nil
		}
		f.mu.Lock()
		if f.at.Load() >= revision {
			f.mu.Unlock()
			return nil
		}
		if f.moved == nil {
			f.moved = make(chan struct{})
		}
		moved := f.moved
		f.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		case <-f.server.stopped:
			return unavailable("the server has been stopped")
		}
	}
}

// current waits until the caches have everything that the store has now, and answers the revision of that.
func (f *feed) current(ctx context.Context) (int64, error) {
	revision, err := f.server.store.Revision(ctx)
	if err != nil {
		return 0, storeError(err)
	}
	return revision, f.wait(ctx, revision)
}
