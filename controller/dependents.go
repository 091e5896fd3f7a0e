package controller

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// dependentsIndex is an index that every informer has. Unlike ownerIndex, it has all owners, and no entry for an object without any.
const dependentsIndex = "controller/dependents"

func ownerUIDs(obj kind.Instance) (uids []string) {
	for _, ref := range obj.GetOwnerReferences() {
		uids = append(uids, string(ref.UID))
	}
	return uids
}

// Dependents returns the objects that have an owner reference to a UID, ordered by namespace and name. [Owned] finds only those that the
// owner controls. The slice is the caller's.
func (i *Informer[T]) Dependents(owner types.UID) []T {
	return i.ByIndex(dependentsIndex, string(owner))
}

// dependents is one walk over the dependents of an object, in a manager's informers.
type dependents struct {
	informers   []*informer
	namespace   string // empty means all
	controllers []*Controller
	visited     map[types.UID]bool // several informers can have one object, and owner references can form a cycle
}

type dependent struct {
	kind *kind.Kind
	obj  kind.Instance
}

func findDependents(informers []*informer, controllers []*Controller, namespace string) dependents {
	// The walk asks each informer about each dependent, and most have no owned objects.
	informers = slices.DeleteFunc(informers, func(i *informer) bool { return i.cache.indexIsEmpty(dependentsIndex) })
	return dependents{informers: informers, namespace: namespace, controllers: controllers, visited: map[types.UID]bool{}}
}

// of returns the direct dependents of an object, ordered by kind and key.
func (d dependents) of(owner types.UID) (owned []dependent) {
	for _, i := range d.informers {
		objects, _ := i.cache.byIndex(dependentsIndex, string(owner))
		for _, obj := range objects {
			if d.namespace == "" || obj.GetNamespace() == d.namespace {
				owned = append(owned, dependent{kind: i.kind, obj: obj})
			}
		}
	}
	slices.SortStableFunc(owned, func(a, b dependent) int {
		return cmp.Or(cmp.Compare(a.kind.Name, b.kind.Name), compareKeys(KeyOf(a.obj), KeyOf(b.obj)))
	})
	return owned
}

// explain returns the attempts that wait or have failed, for the direct and indirect dependents of an object. Its kind may be nil.
func (d dependents) explain(k *kind.Kind, owner types.UID) (all Explanation) {
	d.visited[owner] = true
	for _, o := range d.of(owner) {
		if d.visited[o.obj.GetUID()] {
			continue
		}
		if pod := explainPod(o.obj); pod != nil && (k == nil || !builtIn(k)) { // a built-in controller summarizes its pods
			all = append(all, pod...)
		}
		for _, c := range d.controllers {
			if !c.objects.kind.Is(o.kind) {
				continue
			}
			if a := c.explain(o.obj); a.Err != "" || a.Message != "" {
				all = append(all, a)
			}
		}
		all = append(all, d.explain(o.kind, o.obj.GetUID())...)
	}
	return all
}
