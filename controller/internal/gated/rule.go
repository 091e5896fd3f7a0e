package gated

import (
	"maps"
	"reflect"
	"slices"

	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// rule changes how the structs of one type are treated, in whichever kind they occur. One of its functions is set.
type rule struct {
	of       reflect.Type
	defaults func(v any)
	drop     func(v any)
	keep     func(v, sent any)
	check    func(v any, at *field.Path) field.ErrorList
	recheck  func(v any, at *field.Path, errs field.ErrorList) field.ErrorList
	fixed    func(v, old any, at *field.Path) field.ErrorList
	allow    func(*field.Error) bool

	walk walker // over one kind
}

// defaults runs after the kind's own defaulting.
func defaults[T any](f func(*T)) rule {
	return rule{of: reflect.TypeFor[T](), defaults: func(v any) { f(v.(*T)) }}
}

// drop runs before the kind prepares a write.
func drop[T any](f func(*T)) rule {
	return rule{of: reflect.TypeFor[T](), drop: func(v any) { f(v.(*T)) }}
}

// keep runs after the kind has prepared a write, with the struct as it was before.
func keep[T any](f func(v, sent *T)) rule {
	return rule{of: reflect.TypeFor[T](), keep: func(v, sent any) { f(v.(*T), sent.(*T)) }}
}

// check adds validation.
func check[T any](f func(*T, *field.Path) field.ErrorList) rule {
	return rule{of: reflect.TypeFor[T](), check: func(v any, at *field.Path) field.ErrorList { return f(v.(*T), at) }}
}

// recheck adds validation that sees the errors so far, and returns those that replace them.
func recheck[T any](f func(*T, *field.Path, field.ErrorList) field.ErrorList) rule {
	return rule{of: reflect.TypeFor[T](), recheck: func(v any, at *field.Path, errs field.ErrorList) field.ErrorList { return f(v.(*T), at, errs) }}
}

// immutable rejects updates of a field. T must not occur within a map, since walking one writes to it.
func immutable[T any](name string, get func(*T) any) rule {
	return rule{of: reflect.TypeFor[T](), fixed: func(v, old any, at *field.Path) field.ErrorList {
		return validation.ValidateImmutableField(get(v.(*T)), get(old.(*T)), at.Child(name))
	}}
}

// allow removes errors from the validation of the kinds that hold a T.
func allow[T any](f func(*field.Error) bool) rule { return rule{of: reflect.TypeFor[T](), allow: f} }

// rules are those that concern one kind.
type rules []rule

func rulesFor(k *kind.Kind, all []rule) (rs rules) {
	for _, r := range all {
		if r.walk = walkerOf(k.GoType(), r.of); r.walk != nil {
			rs = append(rs, r)
		}
	}
	return rs
}

// wrap returns k with the rules that concern it.
func wrap(k *kind.Kind, all []rule) *kind.Kind {
	rs := rulesFor(k, all)
	if rs == nil {
		return k
	}
	parts := maps.Clone(k.Parts)
	for name, part := range k.Parts {
		take := func(into, from kind.Instance) {
			part.Take(into, from)
			rs.drop(into, false)
		}
		parts[name] = kind.Part{Metadata: part.Metadata, Take: take, Validate: rs.validate(part.Validate, false)}
	}
	return k.With(kind.Strategy{
		Parts: parts,
		Default: func(obj kind.Instance) {
			if k.Default != nil {
				k.Default(obj)
			}
			for _, r := range rs {
				if r.defaults != nil {
					r.walk(reflect.ValueOf(obj), nil, func(v any, _ *field.Path) { r.defaults(v) })
				}
			}
		},
		Prepare: rs.prepare(k, k.Prepare, false), PrepareStatus: rs.prepare(k, k.PrepareStatus, true),
		Validate: rs.validate(k.Validate, false), ValidateStatus: rs.validate(k.ValidateStatus, true),
	})
}

// each visits the rule's structs in the object's status, or in everything else. The object itself counts as both.
func (r *rule) each(obj kind.Instance, status bool, f visit) {
	r.walk(reflect.ValueOf(obj), nil, func(v any, at *field.Path) {
		if at == nil || (at.Root().String() == "status") == status {
			f(v, at)
		}
	})
}

// drop clears the disabled fields in the object's status, or in everything else.
func (rs rules) drop(obj kind.Instance, status bool) {
	for _, r := range rs {
		if r.drop != nil {
			r.each(obj, status, func(v any, _ *field.Path) { r.drop(v) })
		}
	}
}

func (rs rules) prepare(k *kind.Kind, own func(obj, old kind.Instance), status bool) func(obj, old kind.Instance) {
	keeps := slices.ContainsFunc(rs, func(r rule) bool { return r.keep != nil })
	return func(obj, old kind.Instance) {
		var sent kind.Instance
		if _, ok := old.(*resourcev1.ResourceSlice); ok { // kube-apiserver counts its generations before it drops fields
			sent = k.Copy(obj)
		}
		rs.drop(obj, status)
		if sent != nil && !k.SameSpec(obj, sent) {
			obj.SetGeneration(old.GetGeneration() + 1)
		}
		if own == nil {
			return
		}
		var before kind.Instance
		if keeps {
			before = k.Copy(obj)
		}
		own(obj, old)
		for _, r := range rs {
			if r.keep != nil {
				r.pairs(obj, before, status, func(v, sent any, _ *field.Path) { r.keep(v, sent) })
			}
		}
	}
}

// pairs is like each for the structs that other has at the same path.
func (r *rule) pairs(obj, other kind.Instance, status bool, f func(v, other any, at *field.Path)) {
	byPath := map[string]any{}
	r.each(other, status, func(v any, at *field.Path) { byPath[at.String()] = v })
	r.each(obj, status, func(v any, at *field.Path) {
		if counterpart, ok := byPath[at.String()]; ok {
			f(v, counterpart, at)
		}
	})
}

func (rs rules) validate(own func(obj, old kind.Instance) field.ErrorList, status bool) func(obj, old kind.Instance) field.ErrorList {
	return func(obj, old kind.Instance) (errs field.ErrorList) {
		if own != nil {
			errs = own(obj, old)
		}
		for _, r := range rs {
			if r.allow != nil {
				errs = slices.DeleteFunc(errs, r.allow)
			}
		}
		for _, r := range rs {
			if r.check != nil {
				r.each(obj, status, func(v any, at *field.Path) { errs = append(errs, r.check(v, at)...) })
			}
			if r.recheck != nil {
				r.each(obj, status, func(v any, at *field.Path) { errs = r.recheck(v, at, errs) })
			}
			if r.fixed != nil && old != nil {
				r.pairs(obj, old, status, func(v, was any, at *field.Path) { errs = append(errs, r.fixed(v, was, at)...) })
			}
		}
		return errs
	}
}
