package unitset

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"path"
	"reflect"
	"strconv"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The parts of a set of any kind. Both the template and its history are encoded from the current Go type, so they still compare as
// equal after that type has gained a field.
type (
	set      = agent.Set[json.RawMessage]
	status   = agent.SetStatus[json.RawMessage]
	template = agent.Template[json.RawMessage]
	revision = agent.Revision[json.RawMessage]
)

// Config describes a set kind. All fields are required, but a client that only reads sets needs just Kind and Units.
type Config struct {
	Kind, Units, Agents *kind.Kind

	// Needs and Offer call the application's functions. ValidateNeeds reports what the API would reject in a unit.
	Needs         func(unit kind.Instance) (agent.Needs, error)
	Offer         func(kind.Instance) (agent.Offer, error)
	ValidateNeeds func(*agent.Needs) error

	// CheckPorts reports what the API rejects in a new template, although it accepts the units of a stored one. It may be nil.
	CheckPorts func(unit kind.Instance) error
}

// Sets are the sets of one kind. They are safe for concurrent use.
type Sets struct {
	cfg        Config
	unitStatus func(unit any) *agent.UnitStatus
	locks      [64]chan struct{} // by a hash of the set's key
	observer   atomic.Value      // reconciler.observeHealth; empty in a client
}

// New checks that the kinds belong together.
func New(cfg Config) (_ *Sets, err error) {
	spec, _ := cfg.Units.GoType().Elem().FieldByName("Spec")
	switch got := templateType(cfg.Kind); {
	case got == nil || !cfg.Kind.Status:
		return nil, fmt.Errorf("%s is not from agent.DefineSet", cfg.Kind)
	case got != spec.Type:
		return nil, fmt.Errorf("the template of %s is a %v, but the Spec of %s is a %v", cfg.Kind, got, cfg.Units, spec.Type)
	case cfg.Kind.Namespaced != cfg.Units.Namespaced:
		return nil, fmt.Errorf("%s and %s must both be namespaced, or both be cluster-scoped", cfg.Kind, cfg.Units)
	case cfg.Kind.Scale != nil:
		return nil, fmt.Errorf("%s has a kind.Strategy.Scale: remove it, since a set is scaled by spec.replicas", cfg.Kind)
	}
	s := &Sets{cfg: cfg}
	for i := range s.locks {
		s.locks[i] = make(chan struct{}, 1)
	}
	s.unitStatus, err = agentapi.LocateStatus[agent.UnitStatus](cfg.Units.GoType())
	return s, err
}

// IsSet reports whether the objects of a kind are an agent.Set.
func IsSet(k *kind.Kind) bool { return templateType(k) != nil }

// templateType returns the Spec of a kind of agent.Set[Spec], or nil.
func templateType(k *kind.Kind) reflect.Type {
	if k.GoType() == nil {
		return nil
	}
	t := k.GoType().Elem()
	for _, name := range []string{"Spec", "Template", "Spec"} {
		if t.Kind() != reflect.Struct {
			return nil
		}
		f, ok := t.FieldByName(name)
		if !ok || (name == "Template" && t.PkgPath() != reflect.TypeFor[template]().PkgPath()) {
			return nil
		}
		t = f.Type
	}
	return t
}

// Kind returns the kind of the sets.
func (s *Sets) Kind() *kind.Kind { return s.cfg.Kind }

// Controls reports whether one of the sets controls a unit.
func (s *Sets) Controls(unit kind.Instance) bool {
	owner := controller.OwnerOf(unit)
	if owner == nil || owner.Kind != s.cfg.Kind.Name {
		return false
	}
	return path.Dir(owner.APIVersion) == s.cfg.Kind.Group
}

// lock waits until no other goroutine decides about the units of a set.
func (s *Sets) lock(ctx context.Context, key controller.Key) (unlock func(), err error) {
	lock := s.locks[crc32.ChecksumIEEE([]byte(key.String()))%uint32(len(s.locks))]
	select {
	case lock <- struct{}{}:
		return func() { <-lock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// fieldOf returns a pointer to a field of a set's spec or status, whose Go type depends on the units'.
func fieldOf[T any](obj kind.Instance, part, name string) *T {
	return reflect.ValueOf(obj).Elem().FieldByName(part).FieldByName(name).Addr().Interface().(*T)
}

func decode(obj kind.Instance) (*set, error) {
	out := &set{}
	out.Namespace, out.Name, out.Generation = obj.GetNamespace(), obj.GetName(), obj.GetGeneration()
	out.UID, out.Annotations, out.OwnerReferences = obj.GetUID(), obj.GetAnnotations(), obj.GetOwnerReferences()
	parts := reflect.ValueOf(obj).Elem()
	specErr := convert(parts.FieldByName("Spec").Addr().Interface(), &out.Spec)
	statusErr := convert(parts.FieldByName("Status").Addr().Interface(), &out.Status)
	return out, errors.Join(specErr, statusErr)
}

// withStatus returns a copy of a set that has another status.
func (s *Sets) withStatus(obj kind.Instance, status *status) (kind.Instance, error) {
	obj = s.cfg.Kind.Copy(obj)
	field := reflect.ValueOf(obj).Elem().FieldByName("Status")
	field.SetZero()
	return obj, convert(status, field.Addr().Interface())
}

func convert(from, to any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, to)
}

// newUnit returns a unit of a set, with its defaults and without its owner.
func (s *Sets) newUnit(owner *set, c creation) (kind.Instance, error) {
	unit, t := s.cfg.Units.New(), &c.revision.Template
	unit.SetNamespace(owner.Namespace)
	unit.SetGenerateName(owner.Name + "-")
	unit.SetLabels(labels.Merge(t.Metadata.Labels, labels.Set{agent.SetLabel: owner.Name, agentapi.RevisionLabel: c.revision.Hash}))
	annotations := map[string]string{}
	maps.Copy(annotations, t.Metadata.Annotations)
	if c.agent != "" {
		annotations[agentapi.AgentAnnotation] = c.agent
	}
	if c.replaces.UID != "" {
		annotations[agentapi.ReplacesAnnotation] = c.replaces.String()
	}
	if c.failures > 0 {
		annotations[agentapi.FailuresAnnotation] = strconv.Itoa(c.failures)
	}
	if c.crashes > 0 {
		annotations[agentapi.CrashesAnnotation] = strconv.Itoa(c.crashes)
	}
	if c.home != "" {
		annotations[agentapi.AsleepAnnotation] = c.home
		unit.SetGenerateName(unit.GetGenerateName() + wakesLast)
	} else if c.proof > 0 {
		annotations[agentapi.ProofAnnotation] = c.proof.String()
	}
	if c.added {
		annotations[agentapi.AddedAnnotation] = "true"
	}
	unit.SetAnnotations(annotations)
	if owner.Spec.Ordered {
		nameMember(unit, owner, c.index)
	}
	if owner.Spec.Completions != nil {
		nameIndex(unit, owner, c.index)
	}
	if err := json.Unmarshal(t.Spec, reflect.ValueOf(unit).Elem().FieldByName("Spec").Addr().Interface()); err != nil {
		return nil, err
	}
	if s.cfg.Units.Default != nil {
		s.cfg.Units.Default(unit)
	}
	return unit, nil
}

// sampleUnit returns a unit with a set's current template, as the server would prepare it.
func (s *Sets) sampleUnit(owner *set) (kind.Instance, error) {
	unit, err := s.newUnit(owner, creation{revision: &revision{Template: owner.Spec.Template}})
	if err != nil {
		return nil, err
	}
	if unit.GetName() == "" {
		unit.SetName(unit.GetGenerateName() + "xxxxx")
	}
	if s.cfg.Units.Prepare != nil {
		s.cfg.Units.Prepare(unit, nil)
	}
	return unit, nil
}
