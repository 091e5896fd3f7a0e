package controller

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/writes"
)

// pendingWrites holds, for each owner, the writes that the caches may lack. They outlast a call, since the first of several writes already
// causes the next one. The zero value is empty.
type pendingWrites struct {
	mu      sync.Mutex
	byOwner map[Key]map[writtenObject]pendingWrite
	count   uint64
}

type writtenObject struct {
	informer *informer
	key      Key
}

type pendingWrite struct {
	writtenObject
	revision int64  // the last at which the object is known to have existed, or 0
	unknown  bool   // a later write, such as a deletion or one that has failed, has left it in an unknown state
	number   uint64 // tells this write from a later one of the same object

	doubtedUntil time.Time // see failedWritePatience
}

// failedWritePatience is how long a failed write is checked with the server. Its response may have been lost, and no revision says when
// the cache would show it.
const failedWritePatience = time.Minute

func (p *pendingWrites) add(owner Key, object writtenObject, write writes.Write) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byOwner == nil {
		p.byOwner = map[Key]map[writtenObject]pendingWrite{}
	}
	if p.byOwner[owner] == nil {
		p.byOwner[owner] = map[writtenObject]pendingWrite{}
	}

	p.count++
	w := p.byOwner[owner][object]
	w.writtenObject, w.number = object, p.count
	w.revision, w.unknown = max(w.revision, write.Revision), write.Revision == 0
	if write.Failed {
		w.doubtedUntil = time.Now().Add(failedWritePatience)
	}
	p.byOwner[owner][object] = w
}

// confirm records what the server has returned for a written object, which is nil if that is gone. A later write takes precedence.
func (p *pendingWrites) confirm(owner Key, w pendingWrite, stored kind.Instance) {
	w.doubtedUntil, w.unknown = time.Time{}, stored == nil
	if stored != nil {
		w.revision = revisionOfObject(stored)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byOwner[owner][w.writtenObject].number == w.number {
		p.byOwner[owner][w.writtenObject] = w
	}
}

// settle forgets the writes that the caches show, and returns the others in order.
func (p *pendingWrites) settle(owner Key) (rest []pendingWrite) {
	p.mu.Lock()
	all := slices.Collect(maps.Values(p.byOwner[owner]))
	p.mu.Unlock()

	var shown []pendingWrite
	for _, w := range all {
		if w.isShown() {
			shown = append(shown, w)
		} else {
			rest = append(rest, w)
		}
	}
	slices.SortFunc(rest, func(a, b pendingWrite) int { return compareKeys(a.key, b.key) })

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range shown {
		if p.byOwner[owner][w.writtenObject].number == w.number {
			delete(p.byOwner[owner], w.writtenObject)
		}
	}
	if len(p.byOwner[owner]) == 0 {
		delete(p.byOwner, owner)
	}
	return rest
}

// forget drops the writes of an owner that is gone.
func (p *pendingWrites) forget(owner Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byOwner, owner)
}

func (w pendingWrite) isShown() bool {
	if time.Now().Before(w.doubtedUntil) {
		return false
	}

	// The revision is read first: an object that is missing afterwards has been deleted. An equal one could be half of a transaction.
	passed := w.informer.cache.revisionNow() > w.revision
	obj, exists := w.informer.cache.get(w.key)
	if !exists {
		return passed
	}
	return !w.unknown && revisionOfObject(obj) >= w.revision
}

// revisionOfObject returns 0 for an object without a valid revision.
func revisionOfObject(obj kind.Instance) int64 {
	revision, _ := client.ParseRevision(obj.GetResourceVersion())
	return revision
}
