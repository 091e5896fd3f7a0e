package scheduler

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// unitKind is one kind of unit of a scheduler: Config.Workload, or an entry of its More.
type unitKind struct {
	Workload
	index    uint64 // in Scheduler.kinds
	informer *controller.Informer[kind.Instance]
	words    *strings.Replacer
}

// unitKey identifies a unit among those of all kinds.
type unitKey struct {
	controller.Key
	kind *unitKind // nil for a pod that no scheduler has read; see NewTarget
}

// kindIndex is part of every key under which results of plugins are shared between units.
func (k unitKey) kindIndex() uint64 {
	if k.kind == nil {
		return 0
	}
	return k.kind.index
}

func (s *Scheduler) addKind(w Workload) {
	w.Targets = s.cfg.Workload.Targets
	k := &unitKind{Workload: w, index: uint64(len(s.kinds)), words: w.wording()}
	k.informer = controller.NewInformer(s.client, kind.Untyped(w.Units), controller.InformerConfig{Logger: s.log})
	k.informer.OnChange(func(old, now kind.Instance) { s.unitChanged(k, old, now) })
	s.kinds = append(s.kinds, k)
}

func (k *unitKind) key(obj kind.Instance) unitKey { return unitKey{controller.KeyOf(obj), k} }

func (k *unitKind) unit(obj kind.Instance) (*Unit, error) {
	pod, traits, err := k.Read(obj)
	if err != nil {
		return nil, err
	}
	u := newUnit(obj, pod)
	u.Traits = traits
	u.key.kind, u.alike = k, mix(u.alike, k.index)
	return u, nil
}

// kindOf finds the kind of a caller's object: by its Go type, then by its TypeMeta, then by its UID.
func (s *Scheduler) kindOf(obj kind.Instance) (*unitKind, error) {
	var typed []*unitKind
	for _, k := range s.kinds {
		if k.Units.GoType() == reflect.TypeOf(obj) {
			typed = append(typed, k)
		}
	}
	switch len(typed) {
	case 0:
		return nil, fmt.Errorf("want a %s, not a %T", kindNames(s.kinds), obj)
	case 1:
		return typed[0], nil
	}
	for _, k := range typed {
		if k.Units.GroupVersionKind() == obj.GetObjectKind().GroupVersionKind() {
			return k, nil
		}
	}
	for _, k := range typed {
		if known, ok := k.informer.Get(obj.GetNamespace(), obj.GetName()); ok && sameUID(known, obj) {
			return k, nil
		}
	}
	return nil, fmt.Errorf("its kind is ambiguous: set its apiVersion and kind to those of a %s", kindNames(typed))
}

func kindNames(kinds []*unitKind) string {
	names := make([]string, len(kinds))
	for i, k := range kinds {
		names[i] = k.Units.Name
	}
	return strings.Join(names, " or ")
}

// nameFor returns u's name in a text about another unit: namespace/name, after its kind if that differs.
func (u *Unit) nameFor(other *Unit) string {
	name := strings.TrimPrefix(u.key.String(), "/")
	if u.key.kind != other.key.kind {
		return u.Kind().Singular + " " + name
	}
	return name
}
