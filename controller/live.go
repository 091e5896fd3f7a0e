package controller

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/internal/conn/resume"
)

// polled is a stream that can be read without waiting.
type polled interface {
	client.Watcher
	client.Poller
}

// pull takes over everything that the live stream has, in order. An error is why there is none, or none any more.
func (c *cache) pull() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	live := c.live
	if live == nil {
		return c.ended
	}
	c.live, c.ended = nil, resume.ErrUnusable // unless all goes well
	defer func() {
		if c.live == nil {
			_ = live.Close() // the informer may wait for it
		}
	}()
	for {
		e, ok, err := live.Poll(context.Background()) // which does not wait
		if ok {
			err = c.takeLocked(e)
		} else if err == nil {
			err = c.position.Bookmark(e.Revision)
		}
		if err != nil {
			c.ended = err
			return err
		}
		if !ok {
			c.advance(e.Revision)
			c.live, c.ended = live, nil
			return nil
		}
	}
}

// take takes over an event of a stream that is not live.
func (c *cache) take(e client.Event) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.takeLocked(e)
}

func (c *cache) takeLocked(e client.Event) error {
	revision, err := c.check(e)
	if err != nil {
		return fmt.Errorf("%w: %w", resume.ErrUnusable, err)
	}

	isNew := false
	if e.Type == client.Bookmark {
		err = c.position.Bookmark(revision)
	} else {
		isNew, err = c.position.Event(string(e.Type), e.Object, revision)
	}
	if err != nil {
		return err
	}

	if isNew {
		c.apply(e.Type, e.Object)
	}
	c.advance(max(c.revision, revision))
	return nil
}

// resume returns the revision after which the next stream has to start.
func (c *cache) resume() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.position.Resume()
}

// apply makes one event's change, and notes it for the handlers: nothing for the deletion of what is not there, two changes when another
// object has taken the name. The caller holds the lock.
func (c *cache) apply(t client.EventType, obj kind.Instance) {
	key := KeyOf(obj)
	found, exists := c.objects.Get(entry{key: key})
	switch {
	case c.setAside(obj, t == client.Deleted):
		if exists && (t == client.Deleted || found.obj.GetUID() != obj.GetUID()) {
			c.commit([]edit{c.edit(key, found.obj, nil)}, []change{{old: found.obj}})
		}
	case t != client.Deleted:
		c.commit([]edit{c.edit(key, found.obj, obj)}, changes(found.obj, obj))
	case exists:
		c.commit([]edit{c.edit(key, found.obj, nil)}, []change{{old: obj}})
	}
}

// replace makes the cache hold exactly objs, notes the difference, deletions first, and follows live if that is not nil. The last known state of
// what was deleted is the one that the cache had. Only the informer's stream calls it, while there is no live one, so nobody else writes.
func (c *cache) replace(objs []kind.Instance, revision int64, live polled) {
	objs = c.setAsideAll(objs)
	fresh := make(map[Key]struct{}, len(objs))
	for _, obj := range objs {
		fresh[KeyOf(obj)] = struct{}{}
	}
	var out []change
	var edits []edit
	ordered.Ascend(c.objects, func(old entry) bool {
		if _, ok := fresh[old.key]; !ok {
			edits = append(edits, c.edit(old.key, old.obj, nil))
			out = append(out, change{old: old.obj})
		}
		return true
	})
	for _, obj := range objs {
		key := KeyOf(obj)
		old, exists := c.objects.Get(entry{key: key})
		if exists && old.obj.GetResourceVersion() == obj.GetResourceVersion() && old.obj.GetUID() == obj.GetUID() {
			continue
		}
		edits = append(edits, c.edit(key, old.obj, obj))
		out = append(out, changes(old.obj, obj)...)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.commit(edits, out)
	c.complete, c.live, c.position = true, live, resume.After(revision)
	c.advance(revision)
}

// attach has the cache read live, which continues at its revision; nil ends that.
func (c *cache) attach(live polled) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live, c.ended = live, nil
}

// maxUntold is how many changes a stream is followed ahead of its handlers. Readers may follow it further.
const maxUntold = 1024

// behind reports whether handlers are so far behind that the stream has to wait for them.
func (c *cache) behind() bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.untold) > maxUntold
}

// nudge has the informer look for something to tell.
func (c *cache) nudge() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// toTell takes what handlers have not been told, and says up to which revision that is all. With all set, it gives what there is afterwards.
func (c *cache) toTell(all bool) (n news) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n = news{changes: c.untold, since: c.since, revision: c.revision, complete: c.complete}
	c.untold = nil
	n.undecodable, c.untoldPlaceholders = c.untoldPlaceholders, nil
	if all {
		n.all = c.everything()
	}
	return n
}

// news is what handlers are to be told.
type news struct {
	changes  []change
	since    time.Time // the first of them
	revision int64
	complete bool // the cache was filled
	all      []kind.Instance

	undecodable []Key // these have become undecodable, or no longer are
}
