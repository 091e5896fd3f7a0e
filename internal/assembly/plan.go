package assembly

import (
	"errors"
	"flag"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// HowToServe is the advice about a kind that a part refers to, but no part declares.
const HowToServe = "add it to Parts, by WithSets if it is a kind of sets, or to APIs if it is built in"

// Plan holds the declarations of a list of parts.
type Plan struct {
	Agents      []Agents
	Units       []Units
	Controllers []func(*controller.Manager) error
	Admission   []admission.Plugin
	Roles       []Role
	Gateway     *Gateway // may be nil

	declared []*kind.Kind // each version once
	referred []*kind.Kind // by controllers; served only if no other part declares them
	errs     []error
}

// Agents is the content of an app.AgentsPart.
type Agents struct {
	Kind  *kind.Kind
	Offer func(kind.Instance) agent.Offer    // may be nil
	Flags func(*flag.FlagSet, kind.Instance) // may be nil
}

// Units is the content of an app.UnitsPart.
type Units struct {
	Kind     *kind.Kind
	Sets     *kind.Kind // may be nil
	Declared agent.AnyUnits
	Runner   agent.AnyRunner // may be nil
	Agents   *kind.Kind      // nil means the only kind of agents
	Err      error           // of the part's methods
}

// Holder is embedded in the parts of package app, whose contents only this package can read.
type Holder struct{ content content }

type content interface{ addTo(*Plan) error }

// Hold wraps an [Agents], a [Units], a [Role] or a [Gateway].
func Hold(c content) Holder { return Holder{content: c} }

func (h Holder) heldContent() content { return h.content }

// part is app.Part, and the others are its optional methods.
type (
	part      interface{ Kinds() []*kind.Kind }
	holder    interface{ heldContent() content }
	admitter  interface{ Admission() admission.Plugin }
	registrar interface {
		Register(*controller.Manager) error
	}
)

// Collect reads an app.Parts. The plan holds everything that could be read, and [Plan.Err] returns the mistakes.
func Collect[List ~[]Part, Part part](parts List) *Plan {
	p := &Plan{}
	var collect func(path string, parts List)
	collect = func(path string, parts List) {
		for i, one := range parts {
			at := fmt.Sprintf("%s[%d]", path, i)
			if nested, ok := any(one).(List); ok {
				collect(at, nested)
			} else if err := p.add(one); err != nil {
				p.errs = append(p.errs, fmt.Errorf("%s: %w", at, err))
			}
		}
	}
	collect("Parts", parts)
	p.checkReferred()
	return p
}

// Err returns the mistakes in the parts.
func (p *Plan) Err() error { return errors.Join(p.errs...) }

func (p *Plan) add(one part) error {
	if err := checkType(one); err != nil {
		return err
	}
	kinds := one.Kinds()
	if slices.Contains(kinds, nil) {
		return errors.New("its kind is not defined: want one from kind.Define, in a variable that is set before the list of parts")
	}
	if a, ok := one.(admitter); ok {
		p.Admission = append(p.Admission, a.Admission())
	}
	r, registers := one.(registrar)
	if registers {
		p.Controllers = append(p.Controllers, r.Register)
	}
	switch h, holds := one.(holder); {
	case holds && h.heldContent() == nil:
		return errors.New("it is the zero value: create it with app.Agents, app.Units, app.Role or gateway.Define")
	case holds:
		return errors.Join(p.declare(kinds), h.heldContent().addTo(p))
	case registers:
		p.referred = append(p.referred, kinds...)
		return nil
	}
	return p.declare(kinds)
}

// checkType rejects a part whose type would make add overlook something that the part is meant to provide. The names of the methods are
// constants, or the linker would have to keep every method of the binary.
func checkType(one part) error {
	v := reflect.ValueOf(one)
	if !v.IsValid() || (v.Kind() == reflect.Pointer && v.IsNil()) {
		return errors.New("it is nil")
	}
	all := v.Type() // with the methods that have a pointer receiver
	if all.Kind() != reflect.Pointer {
		all = reflect.PointerTo(all)
	}
	_, wrapsList := all.MethodByName("FillAgent")
	_, hasRegister := all.MethodByName("Register")
	_, hasAdmission := all.MethodByName("Admission")
	_, registers := one.(registrar)
	_, admits := one.(admitter)
	switch {
	case wrapsList:
		return fmt.Errorf("%T wraps an app.Parts: list that itself", one)
	case hasRegister && !registers:
		return fmt.Errorf("%T has the wrong method Register: want Register(*controller.Manager) error, "+
			"and a pointer if its receiver is one", one)
	case hasAdmission && !admits:
		return fmt.Errorf("%T has the wrong method Admission: want Admission() admission.Plugin, and a pointer if its receiver is one", one)
	}
	return nil
}

// checkReferred rejects a controller's definition of a kind if it has behavior that the served one lacks.
func (p *Plan) checkReferred() {
	served := p.Kinds()
	for _, k := range p.referred {
		chosen := find(served, k)
		if chosen == nil || chosen == k {
			continue
		}
		have, want := reflect.ValueOf(chosen.Strategy), reflect.ValueOf(k.Strategy)
		for i := range want.NumField() {
			if have.Field(i).IsZero() && !want.Field(i).IsZero() {
				p.errs = append(p.errs, fmt.Errorf("parts: a controller's definition of %s has Strategy.%s, "+
					"and that of another part has not: use the same variable in both", k, want.Type().Field(i).Name))
				break
			}
		}
	}
}

func (p *Plan) declare(kinds []*kind.Kind) error {
	var errs []error
	for _, k := range kinds {
		switch earlier := find(p.declared, k); {
		case earlier == nil:
			p.declared = append(p.declared, k)
		case earlier != k:
			errs = append(errs, fmt.Errorf("an earlier part has another definition of %s: use the same variable in both", k))
		}
	}
	return errors.Join(errs...)
}

func (a Agents) addTo(p *Plan) error {
	if slices.ContainsFunc(p.Agents, func(other Agents) bool { return other.Kind.Is(a.Kind) }) {
		return fmt.Errorf("Agents(%s) is listed twice", a.Kind)
	}
	p.Agents = append(p.Agents, a)
	if a.Kind.Namespaced {
		return fmt.Errorf("Agents(%s): the kind is namespaced: add .ClusterScoped() to its definition", a.Kind)
	}
	return nil
}

func (u Units) addTo(p *Plan) error {
	if slices.ContainsFunc(p.Units, func(other Units) bool { return other.Kind.Is(u.Kind) }) {
		return fmt.Errorf("Units(%s) is listed twice", u.Kind)
	}
	p.Units = append(p.Units, u)
	if u.Err != nil {
		return fmt.Errorf("Units(%s): %w", u.Kind, u.Err)
	}
	return nil
}

// Kinds returns the kinds that the parts provide, each version once.
func (p *Plan) Kinds() []*kind.Kind {
	kinds := slices.Clone(p.declared)
	for _, k := range p.referred {
		if find(kinds, k) == nil && !builtIn(k) {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

// MergeKinds returns the kinds of Config.Kinds, which take precedence, and then the other kinds that the parts provide.
func (p *Plan) MergeKinds(configured []*kind.Kind) []*kind.Kind {
	brought := slices.DeleteFunc(p.Kinds(), func(k *kind.Kind) bool { return find(configured, k) != nil })
	return slices.Concat(configured, brought)
}

// find returns the kind that has the group, version and name of k, or nil.
func find(kinds []*kind.Kind, k *kind.Kind) *kind.Kind {
	for _, other := range kinds {
		if other != nil && other.GroupVersionKind() == k.GroupVersionKind() {
			return other
		}
	}
	return nil
}

// builtIn reports whether k is one of Kubernetes' own kinds, which Config.APIs selects.
func builtIn(k *kind.Kind) bool {
	t := k.GoType()
	return t.Kind() == reflect.Pointer && strings.HasPrefix(t.Elem().PkgPath(), "k8s.io/api/")
}
