package garbage

import (
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// identity is everything by which a reference finds an owner, and where the reference stands.
type identity struct{ apiVersion, kind, namespace, name, uid string }

func identityOf(ref metav1.OwnerReference, namespace string) identity {
	return identity{ref.APIVersion, ref.Kind, namespace, ref.Name, string(ref.UID)}
}

// absentees remembers owners that do not exist where they are looked for, the latest of them.
type absentees struct {
	mu    sync.Mutex
	known map[identity]bool // whether there is such an object in another namespace
	order []identity        // a ring, once it is full
	next  int
	size  int
}

func newAbsentees(size int) *absentees {
	return &absentees{known: make(map[identity]bool), size: size}
}

func (a *absentees) has(id identity) (elsewhere, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	elsewhere, ok = a.known[id]
	return elsewhere, ok
}

func (a *absentees) add(id identity, elsewhere bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := a.known[id]; ok {
		return
	}
	a.known[id] = elsewhere
	if len(a.order) < a.size {
		a.order = append(a.order, id)
		return
	}
	delete(a.known, a.order[a.next])
	a.order[a.next] = id
	a.next = (a.next + 1) % len(a.order)
}
