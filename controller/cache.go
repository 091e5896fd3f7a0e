package controller

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/internal/conn/resume"
)

// cache holds objects by key and by index, and what handlers have not been told yet. The informer's stream fills it. In the server's process
// the stream can be read without waiting: then whoever reads the cache takes over first what has been written meanwhile. Any number read; the lock is
// held for tree operations, index functions and polling, never while something waits.
type cache struct {
	check func(client.Event) (revision int64, err error) // what is wrong with an event
	wake  chan struct{}                                  // holds a token when there may be something to tell

	mu       sync.RWMutex
	objects  ordered.Tree[entry]
	indices  map[string]*index
	revision int64 // everything up to here is in objects
	position resume.Position
	complete bool // it was filled once
	count    uint64
	untold   []change
	since    time.Time // there are some
	waiters  map[Key][]chan struct{}
	reached  []revisionWaiter
	live     polled // the present stream, if it can be read without waiting
	ended    error  // why live is no more

	// See setAside.
	showsPlaceholders  bool // set before the stream starts
	placeholders       map[Key]kind.Instance
	untoldPlaceholders []Key // whose entry in placeholders has changed
}

// entry is an object under a key and, in an index, under a value.
type entry struct {
	value string
	key   Key
	obj   kind.Instance
}

type index struct {
	values  func(kind.Instance) []string
	entries ordered.Tree[entry]
}

type revisionWaiter struct {
	revision int64
	done     chan struct{}
}

func entryLess(a, b entry) bool {
	if c := cmp.Compare(a.value, b.value); c != 0 {
		return c < 0
	}
	return compareKeys(a.key, b.key) < 0
}

func newCache(check func(client.Event) (int64, error)) *cache {
	return &cache{
		check:   check,
		wake:    make(chan struct{}, 1),
		objects: ordered.New(16, entryLess),
		indices: map[string]*index{},
		waiters: map[Key][]chan struct{}{},

		placeholders: map[Key]kind.Instance{},
	}
}

// change is one object's change; old is nil for a new object, new for a deleted one.
type change struct{ old, new kind.Instance }

func (c *cache) addIndex(name string, values func(kind.Instance) []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.indices[name]; !ok {
		c.indices[name] = &index{values, ordered.New(16, entryLess)}
	}
}

// indexFunc returns the function of an index, or nil if there is no such index.
func (c *cache) indexFunc(name string) func(kind.Instance) []string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if ix, ok := c.indices[name]; ok {
		return ix.values
	}
	return nil
}

// read takes over what the server has acknowledged, and locks the cache for reading.
func (c *cache) read() {
	c.mu.RLock()
	if c.live != nil && c.live.Pending() {
		c.mu.RUnlock()
		_ = c.pull() // the stream's end is the informer's business; until there is another one, this is what is known
		c.mu.RLock()
	}
}

// isLive reports whether reads show every write that the server has acknowledged.
func (c *cache) isLive() bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.live != nil
}

func (c *cache) get(key Key) (kind.Instance, bool) {
	c.read()
	defer c.mu.RUnlock()
	e, ok := c.objects.Get(entry{key: key})
	return e.obj, ok
}

func (c *cache) list() []kind.Instance {
	c.read()
	defer c.mu.RUnlock()
	return c.everything()
}

func (c *cache) everything() []kind.Instance {
	out := make([]kind.Instance, 0, c.objects.Len())
	ordered.Ascend(c.objects, func(e entry) bool {
		out = append(out, e.obj)
		return true
	})
	return out
}

func (c *cache) inNamespace(namespace string) []kind.Instance {
	c.read()
	defer c.mu.RUnlock()
	var out []kind.Instance
	ordered.AscendFrom(c.objects, entry{key: Key{Namespace: namespace}}, func(e entry) bool {
		if e.key.Namespace != namespace {
			return false
		}
		out = append(out, e.obj)
		return true
	})
	return out
}

func (c *cache) byIndex(name, value string) (_ []kind.Instance, indexed bool) {
	c.read()
	defer c.mu.RUnlock()
	ix, ok := c.indices[name]
	if !ok {
		return nil, false
	}
	var out []kind.Instance
	ordered.AscendFrom(ix.entries, entry{value: value}, func(e entry) bool {
		if e.value != value {
			return false
		}
		out = append(out, e.obj)
		return true
	})
	return out, true
}

func (c *cache) indexIsEmpty(name string) bool {
	c.read()
	defer c.mu.RUnlock()
	return c.indices[name].entries.Len() == 0
}

func (c *cache) revisionNow() int64 {
	c.read()
	defer c.mu.RUnlock()
	return c.revision
}

func (c *cache) changesSoFar() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.count
}

// changes tells a replacement by a namesake from an update: somebody may hold state by uid.
func changes(old, new kind.Instance) []change {
	if old != nil && old.GetUID() != new.GetUID() {
		return []change{{old: old}, {new: new}}
	}
	return []change{{old, new}}
}

// edit is a change of the trees.
type edit struct {
	key      Key
	obj      kind.Instance // nil removes
	del, put []indexEntry
}

type indexEntry struct {
	index *index
	entry entry
}

func (c *cache) edit(key Key, old, obj kind.Instance) edit {
	e := edit{key: key, obj: obj}
	for _, ix := range c.indices { // fixed since Run began
		var before, after []string
		if old != nil {
			before = ix.values(old)
		}
		if obj != nil {
			after = ix.values(obj)
		}
		if !slices.Equal(before, after) { // otherwise the new entries replace the old ones
			for _, v := range before {
				e.del = append(e.del, indexEntry{ix, entry{value: v, key: key}})
			}
		}
		for _, v := range after {
			e.put = append(e.put, indexEntry{ix, entry{v, key, obj}})
		}
	}
	return e
}

// commit makes edits and notes the changes that they are. The caller holds the lock.
func (c *cache) commit(edits []edit, changes []change) {
	c.count += uint64(len(edits))
	if len(c.untold) == 0 {
		c.since = time.Now()
	}
	c.untold = append(c.untold, changes...)
	for _, e := range edits {
		for _, d := range e.del {
			d.index.entries.Delete(d.entry)
		}
		for _, p := range e.put {
			p.index.entries.ReplaceOrInsert(p.entry)
		}
		if e.obj == nil {
			c.objects.Delete(entry{key: e.key})
		} else {
			c.objects.ReplaceOrInsert(entry{key: e.key, obj: e.obj})
		}
		for _, w := range c.waiters[e.key] {
			select {
			case w <- struct{}{}:
			default:
			}
		}
	}
}

// advance says that everything up to revision has been applied. It may go back when the server did. The caller holds the lock.
func (c *cache) advance(revision int64) {
	c.revision = revision
	c.reached = slices.DeleteFunc(c.reached, func(w revisionWaiter) bool {
		if w.revision > revision {
			return false
		}
		close(w.done)
		return true
	})
	c.nudge()
}

// reach is closed when the cache is complete up to revision; drop it when no longer waited for.
func (c *cache) reach(revision int64) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	done := make(chan struct{})
	if c.revision >= revision {
		close(done)
		return done
	}
	c.reached = append(c.reached, revisionWaiter{revision, done})
	return done
}

func (c *cache) dropReach(done <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reached = slices.DeleteFunc(c.reached, func(w revisionWaiter) bool { return w.done == done })
}

// follow registers for changes of one key; the channel gets a token after each.
func (c *cache) follow(key Key) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := make(chan struct{}, 1)
	c.waiters[key] = append(c.waiters[key], w)
	return w
}

func (c *cache) unfollow(key Key, w chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	rest := slices.DeleteFunc(c.waiters[key], func(o chan struct{}) bool { return o == w })
	if len(rest) == 0 {
		delete(c.waiters, key)
		return
	}
	c.waiters[key] = rest
}
