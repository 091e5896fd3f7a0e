package apiserver

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// A list in pages is a snapshot: its later pages are those of the first one's revision.
const (
	pagesAge  = 5 * time.Minute // from the first page to the last, as kube-apiserver promises
	maxPaging = 16              // snapshots of one kind
)

// pages remembers the snapshots of a kind that lists in pages are at, so that they can be read to their end whatever is written
// meanwhile, and however little history the store keeps.
type pages struct {
	mu   sync.Mutex
	kept []*snapshot
}

type snapshot struct {
	view
	lists  int // that have begun and not ended
	expire *time.Timer
	pinned int64 // bytes of its objects that have been replaced or deleted since
}

// begin remembers a snapshot for a list whose first page was answered from it, at a revision since which nothing has changed in it.
func (p *pages) begin(v view, revision int64) {
	v.revision, v.remembered, v.log = revision, true, nil
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.kept {
		if s.revision == revision {
			s.lists++
			s.expire.Reset(pagesAge)
			return
		}
	}
	s := &snapshot{view: v, lists: 1}
	s.expire = time.AfterFunc(pagesAge, func() { p.drop(s) })
	if p.kept = append(p.kept, s); len(p.kept) > maxPaging {
		p.kept[0].expire.Stop()
		p.kept = slices.Delete(p.kept, 0, 1)
	}
}

// at is the snapshot of a revision, if it is remembered.
func (p *pages) at(revision int64) (view, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.kept {
		if s.revision == revision {
			return s.view, true
		}
	}
	return view{}, false
}

// end is called with the last page of a list.
func (p *pages) end(revision int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = slices.DeleteFunc(p.kept, func(s *snapshot) bool {
		if s.revision == revision {
			s.lists--
		}
		return s.lists == 0 && s.expire.Stop()
	})
}

// pin notes that an entry, which may be nil, has left the cache. The snapshots that have it keep it in memory.
func (p *pages) pin(old *entry) {
	if old == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.kept {
		if old.rev <= s.revision {
			s.pinned += old.size
		}
	}
}

// pinned returns how many bytes the snapshots keep in memory at most.
func (p *pages) pinned() (bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.kept {
		bytes += s.pinned
	}
	return bytes
}

// dropLargest forgets the snapshot that pins the most. Its lists get 410 once the store has compacted their revision.
func (p *pages) dropLargest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.kept) == 0 {
		return
	}
	largest := slices.MaxFunc(p.kept, func(a, b *snapshot) int { return cmp.Compare(a.pinned, b.pinned) })
	largest.expire.Stop()
	p.kept = slices.DeleteFunc(p.kept, func(s *snapshot) bool { return s == largest })
}

func (p *pages) drop(s *snapshot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = slices.DeleteFunc(p.kept, func(other *snapshot) bool { return other == s })
}
