package controller

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// dependents holds the objects of a manager's informers by the UIDs of their owners. It is built for each explanation: those are
// rare, and an index on every informer would slow down each write.
type dependents struct {
	byOwner     map[types.UID][]dependent
	controllers []*Controller
	visited     map[types.UID]bool // several informers can have one object, and owner references can form a cycle
}

type dependent struct {
	kind *kind.Kind
	obj  kind.Instance
}

// findDependents collects the objects of a namespace, or all objects if it is empty.
func findDependents(informers []*informer, controllers []*Controller, namespace string) dependents {
	d := dependents{byOwner: map[types.UID][]dependent{}, controllers: controllers, visited: map[types.UID]bool{}}
	for _, i := range informers {
		var objects []kind.Instance
		if namespace == "" {
			objects = i.cache.list()
		} else {
			objects = i.cache.inNamespace(namespace)
		}
		for _, obj := range objects {
			for _, ref := range obj.GetOwnerReferences() {
				d.byOwner[ref.UID] = append(d.byOwner[ref.UID], dependent{i.kind, obj})
			}
		}
	}
	return d
}

// explain returns the attempts that wait or have failed, for the direct and indirect dependents of an object. Its kind may be nil.
func (d dependents) explain(k *kind.Kind, owner types.UID) (all Explanation) {
	d.visited[owner] = true
	owned := d.byOwner[owner]
	slices.SortStableFunc(owned, func(a, b dependent) int {
		return cmp.Or(cmp.Compare(a.kind.Name, b.kind.Name), compareKeys(KeyOf(a.obj), KeyOf(b.obj)))
	})
	for _, o := range owned {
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
