package controller

import (
	"errors"
	"maps"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Source tells a controller which keys a change concerns. Make one with [For], [Owns], [Watches], [Lookup] or [From].
type Source struct {
	attach      func(m *Manager, c *Controller)
	err         error // why the source is invalid
	primary     bool  // it is a For source
	needsClient bool  // it uses an informer of the manager

	owned *ownedKind // of an Owns source; else nil
}

// ownedKind is what Definition.WithReadyCondition needs of an Owns source.
type ownedKind struct {
	kind     *kind.Kind
	informer func(m *Manager) *informer
	where    func(Predicate) Source // the same source with another predicate; nil if it has none
}

var errIncompleteSource = errors.New("a source needs an informer and a function from objects to keys")

// For reconciles the objects of a kind when they change. The first kind that a controller is for is what its keys name, in [Manager.Explain] and
// in events of the framework.
func For[T kind.Instance](t kind.Type[T], where ...Predicate) Source {
	return Source{primary: true, needsClient: true, attach: func(m *Manager, c *Controller) {
		i := InformerFor(m, t)
		if c.objects == nil {
			c.objects = i.core
			i.core.onChange(func(old, new kind.Instance) {
				if new == nil { // a predicate may keep the deletion from being reconciled
					c.loop.DropRecord(KeyOf(old))
				}
			})
			i.core.onUndecodable(c.reportUndecodable)
		}
		From(i, func(obj T) []Key { return []Key{KeyOf(obj)} }, where...).attach(m, c)
	}}
}

// Owns reconciles the controlling owner, of the given kind, when an object that it owns changes. When the owner
// changes, both are reconciled. An owner reference may name any version of the kind.
func Owns[T, O kind.Instance](t kind.Type[T], owner kind.Type[O], where ...Predicate) Source {
	k := owner.Kind()
	source := Watches(t, func(obj T) []Key {
		ref := OwnerOf(obj)
		if ref == nil || ref.Kind != k.Name || schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind).Group != k.Group {
			return nil
		}
		key := Key{Name: ref.Name}
		if k.Namespaced {
			key.Namespace = obj.GetNamespace()
		}
		return []Key{key}
	}, where...)
	source.owned = &ownedKind{kind: t.Kind(), informer: func(m *Manager) *informer { return InformerFor(m, t).core }}
	if len(where) > 0 {
		source.owned.where = func(p Predicate) Source { return Owns(t, owner, p) }
	}
	return source
}

// Watches reconciles the keys that keys gives for a changed object: for its state before and after. keys must be quick
// and must not block; it may read other informers. For a function that gets a client, use [Lookup].
func Watches[T kind.Instance](t kind.Type[T], keys func(obj T) []Key, where ...Predicate) Source {
	if keys == nil {
		return Source{err: errIncompleteSource}
	}
	return Source{needsClient: true, attach: func(m *Manager, c *Controller) {
		From(InformerFor(m, t), keys, where...).attach(m, c)
	}}
}

// From is Watches for an informer of the caller's choice, such as one with a selector.
func From[T kind.Instance](i *Informer[T], keys func(obj T) []Key, where ...Predicate) Source {
	if i == nil || keys == nil {
		return Source{err: errIncompleteSource}
	}
	return Source{attach: func(m *Manager, c *Controller) {
		name := i.core.kind.Name
		i.core.manager.Store(m)
		c.watched = append(c.watched, i.core)
		i.core.onChange(func(old, new kind.Instance) {
			for _, p := range where {
				if !p(old, new) {
					return
				}
			}
			cause := Cause{Reason: Updated, Kind: name}
			about := new
			switch {
			case old == nil:
				cause.Reason = Added
			case new == nil:
				cause.Reason, about = Deleted, old
			}
			cause.Object, cause.Revision = KeyOf(about), about.GetResourceVersion()
			write := c.traces.writeOf(old, new)
			seen := map[Key]struct{}{}
			for _, obj := range []kind.Instance{old, new} {
				if obj == nil {
					continue
				}
				for _, key := range keys(as[T](obj)) {
					if _, ok := seen[key]; !ok {
						seen[key] = struct{}{}
						c.traces.add(key, write)
						c.loop.Add(key, Causes{cause})
					}
				}
			}
		})
	}}
}

// Predicate decides whether a change matters to a source. old is nil for a new object, new for a deleted one.
type Predicate func(old, new kind.Instance) bool

// GenerationChanged lets through what is new, deleted, has another generation (for most kinds: another spec) or has
// begun to be deleted. Changes of status, labels and annotations alone don't count.
func GenerationChanged(old, new kind.Instance) bool {
	return old == nil || new == nil || old.GetUID() != new.GetUID() || old.GetGeneration() != new.GetGeneration() ||
		(old.GetDeletionTimestamp() == nil) != (new.GetDeletionTimestamp() == nil)
}

// LabelChanged lets through what is new, deleted or has other labels.
func LabelChanged(old, new kind.Instance) bool {
	return old == nil || new == nil || !maps.Equal(old.GetLabels(), new.GetLabels())
}

// Where is a predicate of a function that knows the kind.
func Where[T kind.Instance](f func(old, new T) bool) Predicate {
	return func(old, new kind.Instance) bool { return f(as[T](old), as[T](new)) }
}

// Any lets through what at least one of the predicates does.
func Any(of ...Predicate) Predicate {
	return func(old, new kind.Instance) bool {
		for _, p := range of {
			if p(old, new) {
				return true
			}
		}
		return false
	}
}
