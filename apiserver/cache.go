package apiserver

import (
	"cmp"
	"context"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/fieldmanager"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/watch"
)

// What a kind's event log keeps for watches that come back. Bytes are those of objects that have been replaced or deleted: the others are
// in the cache anyway.
const (
	historyBytes = 16 << 20
	historyAge   = 10 * time.Minute
	eventBytes   = 256 // of an event by itself
	treeDegree   = 32
)

// entry is one version of one object. It is immutable and shared.
type entry struct {
	key string
	obj kind.Instance // nil for what could not be read, which only cache.unread has
	rev int64
	raw []byte // the store's own bytes
	enc client.Forms
	sum uint32 // of the object as it was published, when mutations are detected

	size   int64      // see cache.charge
	cost   int64      // of a write of the object, if this server has estimated it when it wrote it; else 0
	former *kind.Kind // the version in which it is stored; nil if that is the declared one

	stored   *entry                  // of which this one is another version, in a call; nil in the cache
	versions atomic.Pointer[version] // the object in other versions than the stored one
}

func byKey(a, b *entry) bool { return a.key < b.key }

// change is what the log tells watchers about one object: at least one side is set.
type change struct {
	now, old *entry
	gone     func() *entry // the old object as it is announced when it is deleted or leaves a selector
}

// cache holds the objects of one kind, in its stored version, sorted by key, and the log of their changes. The feed writes it, everybody reads.
type cache struct {
	kind   *kind.Kind
	prefix string
	server *Server
	fields *fieldmanager.Manager
	scale  *fieldmanager.Scale // nil for kinds that can't be scaled

	pages pages

	bytes  atomic.Int64 // what its objects count towards the storage quota
	copies int64        // how many decoded forms an object can have: one for each version of a CRD

	mayBeHeld bool // see Server.mayBeHeld

	retired atomic.Bool // the kind was removed or replaced: nothing comes any more

	mu       sync.Mutex
	objects  map[string]*entry // the same as the tree has, for who asks for one
	tree     ordered.Tree[*entry]
	snapshot ordered.Tree[*entry] // what readers share until the next write; nil when there is none yet
	unread   map[string]*entry    // what the store has and could not be read. Views share it: it is replaced, never changed
	revision int64                // newest change of this kind; the tree is exact from there up to the feed's position
	log      changeLog
	counts   versionCounts // of tree

	index         *index // of tree
	snapshotIndex *index // of snapshot
}

func newCache(s *Server, k *kind.Kind) *cache {
	c := &cache{kind: k, prefix: prefixOf(k), server: s, tree: ordered.New(treeDegree, byKey), mayBeHeld: s.mayBeHeld(k)}
	c.fields = fieldmanager.New(func() []*kind.Kind { return s.served.Load().versions(k) })
	if k.Scale != nil || k.Custom != nil { // Any version of a CRD may have the subresource.
		c.scale = fieldmanager.NewScale(c.fields, k)
	}
	return c
}

// reset replaces everything by what the store holds at a revision. Watches of the old log end as expired.
func (c *cache) reset(entries []*entry, revision int64) error {
	cfg := watch.Config[change]{Start: revision, MaxBytes: cmp.Or(c.server.cfg.HistoryBytes, historyBytes), MaxAge: historyAge}
	if c.server.feed.pull != nil { // A passive server has no timers.
		cfg.MaxAge = 0
	}
	sorted := c.newIndex()
	if sorted != nil {
		cfg.Index = c.terms
	}
	log, err := watch.New(cfg)
	if err != nil {
		return err
	}
	tree, all := ordered.New(treeDegree, byKey), make(map[string]*entry, len(entries))
	unread, counts := map[string]*entry{}, c.newVersionCounts()
	var bytes int64
	for _, e := range entries {
		bytes += e.charged()
		if e.obj == nil {
			unread[e.key] = e
			continue
		}
		tree.ReplaceOrInsert(e)
		sorted.replace(nil, e)
		counts.replace(nil, e)
		all[e.key] = e
	}
	c.mu.Lock()
	old := c.log
	c.objects, c.tree, c.snapshot, c.unread, c.revision, c.log = all, tree, nil, unread, revision, log
	c.index, c.snapshotIndex, c.counts = sorted, nil, counts
	c.bytes.Store(bytes)
	c.mu.Unlock()
	if old != nil {
		old.Close(watch.ErrCompacted)
	}
	return nil
}

// takeOver makes a new cache continue another one of the same objects, whose watches then get the changes of this one.
func (c *cache) takeOver(old *cache) {
	old.mu.Lock()
	defer old.mu.Unlock()
	c.objects, c.tree, c.unread, c.revision, c.log = maps.Clone(old.objects), ordered.Clone(old.tree), old.unread, old.revision, old.log
	c.index = old.index.clone()
	c.bytes.Store(old.bytes.Load())
}

func (c *cache) close(err error) {
	c.mu.Lock()
	log := c.log
	c.mu.Unlock()
	if log != nil {
		log.Close(err)
	}
}

// apply takes over the changes of one revision. Those that are gone are deleted, or can't be read any more, which watchers see as the same.
// Only the feed calls it.
func (c *cache) apply(revision int64, puts, gone []*entry) error {
	events := make([]watch.Event[change], 0, len(puts)+len(gone))
	var replaced []*entry
	var added, removed int64
	c.mu.Lock()
	c.snapshot, c.snapshotIndex = nil, nil
	c.noteUnread(puts, gone)
	for _, e := range puts {
		old, _ := c.tree.ReplaceOrInsert(e)
		c.index.replace(old, e)
		c.counts.replace(old, e)
		added += e.size
		delete(c.objects, e.key) // whose key would stay the old entry's
		c.objects[e.key] = e
		events = append(events, c.event(e.key, revision, e, old))
		replaced = append(replaced, old)
	}
	for _, e := range gone {
		if old, ok := c.tree.Delete(e); ok {
			c.index.replace(old, nil)
			c.counts.replace(old, nil)
			delete(c.objects, e.key)
			events = append(events, c.event(e.key, revision, nil, old))
			replaced = append(replaced, old)
		}
	}
	if len(events) > 0 {
		c.revision = revision
	}
	log := c.log
	c.mu.Unlock()
	for _, old := range replaced {
		c.verify(old)
		c.pages.pin(old)
		removed += old.charged()
	}
	c.grow(added - removed)
	err := log.Append(revision, events)
	c.server.feed.retained.add(removed+eventBytes*int64(len(events)), c.server.served.Load())
	return err
}

func (c *cache) event(key string, revision int64, now, old *entry) watch.Event[change] {
	ch := change{now: now, old: old}
	size := eventBytes
	if old != nil {
		size += max(len(old.raw)+packed.Size(old.raw), int(old.size/2)) // as it is stored, and decoded, of which much is shared
		ch.gone = sync.OnceValue(func() *entry { return old.at(revision) })
	}
	return watch.Event[change]{Key: key, Value: ch, Size: size}
}

// at is the same object at another revision. Its stored bytes are the same, because they carry no revision.
func (e *entry) at(revision int64) *entry {
	out := &entry{key: e.key, obj: atRevision(e.obj, revision), rev: revision, raw: e.raw, size: e.size}
	out.enc.Init(e.raw)
	return out
}

// atRevision is a shallow copy of an immutable object with another resourceVersion.
func atRevision(obj kind.Instance, revision int64) kind.Instance {
	out := kind.Shallow(obj)
	out.SetResourceVersion(client.FormatRevision(revision))
	return out
}

// view is a kind at a moment: nothing of the kind happened between the snapshot's last change and revision.
type view struct {
	tree       ordered.Tree[*entry]
	index      *index
	lastChange int64
	revision   int64
	log        changeLog
	unread     map[string]*entry
	remembered bool // for lists in pages
}

// view takes a snapshot. It is at the feed's position or newer.
func (c *cache) view() view {
	position := c.server.feed.position()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.snapshot == nil {
		c.snapshot, c.snapshotIndex = ordered.Clone(c.tree), c.index.clone()
	}
	return view{
		tree: c.snapshot, index: c.snapshotIndex, lastChange: c.revision, revision: max(position, c.revision), log: c.log, unread: c.unread,
	}
}

// get answers nil when there is no such object.
func (c *cache) get(key string) *entry {
	c.mu.Lock()
	e := c.objects[key]
	c.mu.Unlock()
	c.verify(e)
	return e
}

// named is get for an object's key, which it makes on the stack.
func (c *cache) named(namespace, name string) *entry {
	var room [200]byte // most keys fit
	key := append(room[:0], c.prefix...)
	if c.kind.Namespaced {
		key = append(append(key, namespace...), '/')
	}
	key = append(key, name...)
	c.mu.Lock()
	e := c.objects[string(key)]
	c.mu.Unlock()
	c.verify(e)
	return e
}

// ascend visits the entries from a key on whose keys start with prefix, in order, until visit answers false.
func (v view) ascend(prefix, from string, visit func(*entry) bool) {
	if v.tree.Len() == 0 { // as of most kinds that admission plugins ask for
		return
	}
	ordered.AscendFrom(v.tree, &entry{key: max(prefix, from)}, func(e *entry) bool {
		return strings.HasPrefix(e.key, prefix) && visit(e)
	})
}

// decode makes an entry of what the store holds. The context is for a conversion, where the object is stored in a former version.
func (c *cache) decode(ctx context.Context, kv *store.KV) (*entry, error) {
	raw, err := packed.Open(nil, kv.Value)
	if err != nil {
		return nil, err
	}
	obj, as, err := c.kind.DecodeStored(ctx, raw)
	if err != nil {
		return nil, err
	}
	if c.key(obj.GetNamespace(), obj.GetName()) != string(kv.Key) {
		return nil, errMisplaced
	}
	if c.kind.Default != nil && (as == c.kind || c.kind.Custom == nil) {
		c.kind.Default(obj)
	}
	kind.Settle(obj)
	if as == c.kind {
		c.server.sharing.share(obj, raw, true)
	}
	key := string(kv.Key)
	obj.SetResourceVersion("")
	size := c.charge(key, obj, len(raw))
	obj.SetResourceVersion(client.FormatRevision(kv.ModRevision))
	e := c.entry(key, obj, kv)
	e.size = size
	if as != c.kind {
		e.former = as
	}
	return e, nil
}

func (c *cache) entry(key string, obj kind.Instance, kv *store.KV) *entry {
	e := &entry{key: key, obj: obj, rev: kv.ModRevision, raw: kv.Value, sum: c.sum(obj)}
	e.enc.Init(kv.Value)
	return e
}
