package fieldmanager

import (
	"hash/maphash"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// sets lets objects that are written in the same way, such as the pods of one template, share their field sets. It remembers some
// recent ones. Sets are never written to.
type sets struct {
	seed    maphash.Seed
	scratch sync.Pool // of *trees
	fresh   sync.Pool // of *newSet

	mu     sync.Mutex
	recent map[uint64]*metav1.FieldsV1
}

// maxSets and maxSetBytes bound what is remembered.
const (
	maxSets     = 256
	maxSetBytes = 8 << 10
)

func newSets() *sets {
	return &sets{seed: maphash.MakeSeed(), recent: map[uint64]*metav1.FieldsV1{}}
}

// trees are for one write, until done.
func (s *sets) trees() *trees {
	if t, ok := s.scratch.Get().(*trees); ok {
		return t
	}
	return &trees{}
}

func (s *sets) done(t *trees) {
	t.reset()
	s.scratch.Put(t)
}

// write answers the set as a field, which others may have too.
func (s *sets) write(set *tree, in *trees) *metav1.FieldsV1 {
	raw := set.json(in.text[:0])
	if in.text = raw; len(raw) > maxSetBytes {
		in.text = nil
	}
	return s.shared(raw)
}

// shared answers a written set as a field.
func (s *sets) shared(raw []byte) *metav1.FieldsV1 {
	if len(raw) > maxSetBytes {
		return newFields(raw)
	}
	sum := maphash.Bytes(s.seed, raw)
	s.mu.Lock()
	defer s.mu.Unlock()
	had := s.recent[sum]
	if had == nil || string(had.GetRawBytes()) != string(raw) {
		if len(s.recent) >= maxSets {
			clear(s.recent)
		}
		had = newFields(raw)
		s.recent[sum] = had
	}
	return had
}

// ofNew answers the set of a new object; nil when there is nothing in it. It is false when only structured-merge-diff can tell.
func (s *sets) ofNew(of *shape, obj any, visit func(parent, name string) bool) (*metav1.FieldsV1, bool) {
	n, ok := s.fresh.Get().(*newSet)
	if !ok {
		n = &newSet{}
	}
	some := n.object(of, obj, visit)
	if n.strange {
		return nil, false // and is not used again: it may still have something of the object
	}
	defer s.fresh.Put(n)
	if !some {
		return nil, true
	}
	return s.shared(n.out), true
}

// newFields copies a set.
func newFields(raw []byte) *metav1.FieldsV1 {
	out := &metav1.FieldsV1{}
	out.SetRawBytes(raw)
	return out
}
