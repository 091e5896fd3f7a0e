package dircache

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
)

// Cache is a directory of entries.
type Cache struct {
	root    string
	crowded func() bool
	log     *zap.Logger

	removing  chan struct{} // holds a value during a removal, so that nothing else is evicted for the space that it will free
	garbage   []directory   // could not be removed; guarded by removing
	evictions atomic.Int64

	mu      sync.Mutex
	entries map[string]*entry        // by ID
	fills   map[string]chan struct{} // by ID; closed when the next caller may fill it
	leases  map[string]int           // by ID, the number of leases that have it; it need not have an entry
	uses    int64                    // orders the uses, since the clock may stand still or be set back
}

type entry struct {
	dir     directory
	lastUse int64 // a value of Cache.uses
}

// Open returns the cache in the directory root, which the first fill creates. crowded reports whether its disk is short of space.
func Open(root string, crowded func() bool, log *zap.Logger) *Cache {
	c := &Cache{
		root: root, crowded: crowded, log: log, removing: make(chan struct{}, 1),
		entries: map[string]*entry{}, fills: map[string]chan struct{}{}, leases: map[string]int{},
	}
	found, err := os.ReadDir(root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the cache; its entries will be filled again", zap.Error(err))
	}

	type complete struct {
		dir    directory
		marker fs.FileInfo
	}
	var all []complete
	for _, f := range found {
		dir := directory(filepath.Join(root, f.Name()))
		if dir.id() == "" { // the application may have its own files here
			continue
		}
		switch marker, err := os.Stat(dir.marker()); {
		case err == nil:
			all = append(all, complete{dir: dir, marker: marker})
		case errors.Is(err, fs.ErrNotExist):
			c.discard(dir)
		default: // a unit may be using it
			log.Warn("cannot read an entry of the cache; it will be filled again", zap.Error(err))
		}
	}

	slices.SortStableFunc(all, func(a, b complete) int { return a.marker.ModTime().Compare(b.marker.ModTime()) })
	for _, e := range all {
		if older := c.entries[e.dir.id()]; older != nil { // its removal has failed
			c.discard(older.dir)
		}
		c.uses++
		c.entries[e.dir.id()] = &entry{dir: e.dir, lastUse: c.uses}
	}
	return c
}

// Evict removes entries that no lease has, the least recently used first, for as long as needed returns true. It calls needed only while
// there is something to remove.
func (c *Cache) Evict(needed func() bool) {
	c.removing <- struct{}{}
	defer func() { <-c.removing }()

	if len(c.garbage) > 0 && needed() {
		c.garbage = slices.DeleteFunc(c.garbage, func(dir directory) bool { return dir.remove() == nil })
	}
	for c.hasUnused() && needed() {
		if dir := c.takeUnused(); dir != "" {
			c.log.Info("evicting an unused entry of the cache", zap.String("directory", string(dir)))
			c.remove(dir)
			c.evictions.Add(1)
		}
	}
}

func (c *Cache) hasUnused() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.oldestUnused() != ""
}

// takeUnused forgets the entry that is to be evicted next, and returns its directory, or "".
func (c *Cache) takeUnused() directory {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := c.oldestUnused()
	if id == "" {
		return ""
	}
	dir := c.entries[id].dir
	delete(c.entries, id)
	return dir
}

// oldestUnused returns an ID, or "". The caller holds mu.
func (c *Cache) oldestUnused() (oldest string) {
	for id, e := range c.entries {
		if c.leases[id] == 0 && (oldest == "" || e.lastUse < c.entries[oldest].lastUse) {
			oldest = id
		}
	}
	return oldest
}

// discard removes a directory that is not an entry.
func (c *Cache) discard(dir directory) {
	c.removing <- struct{}{}
	defer func() { <-c.removing }()
	c.remove(dir)
}

// remove is discard for a caller that holds removing.
func (c *Cache) remove(dir directory) {
	if err := dir.remove(); err != nil {
		c.log.Warn("cannot remove a directory of the cache; retrying when the disk is short of space", zap.Error(err))
		c.garbage = append(c.garbage, dir)
	}
}

// idOf includes the length of the scope, so that no key reaches into another scope.
func idOf(scope, key string) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%d:%s%s", len(scope), scope, key)))
}
