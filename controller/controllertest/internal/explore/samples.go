package explore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/manifests"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

// Input has the fields of managertest.Operator that specify what to create and how to vary it.
type Input struct {
	Samples []string
	Values  map[string][]any
	OneWay  []string
}

// samples are the objects of a derived scenario. All runs share them, and none changes them.
type samples struct {
	Input
	objects []*sample // in the order in which they are created
	skipped []error   // why other files and objects of their directories are not samples
}

type sample struct {
	id
	apiKind *kind.Kind
	tree    vary.Object
	tier    tier
}

// tier determines when a sample is created and deleted.
type tier int

const (
	supporting tier = iota // such as a Secret: created first, and never deleted
	referenced             // a custom object that another sample names: created first, and deleted last
	primary
)

func (o *sample) String() string {
	return o.kind + " " + strings.TrimPrefix(o.namespace+"/"+o.name, "/")
}

func (o *sample) isCustom() bool { return !o.apiKind.Protobuf() }

func (o *sample) renamed(name string) vary.Object {
	out := (&unstructured.Unstructured{Object: o.tree}).DeepCopy()
	out.SetName(name)
	return out.Object
}

type samplesKey struct{}

// Derive derives the steps of a scenario from sample objects. The search decides which steps each run has.
func (r *Run) Derive(served *kind.Set, input Input) {
	r.mu.Lock()
	_, steps := r.now()
	r.mu.Unlock()
	if steps > 0 {
		r.Misuse(errors.New("Operator.Setup has called Step: for your own steps, use controllertest.Explore"))
	}
	r.served = served
	if loaded, ok := r.shared.Load(samplesKey{}); ok {
		r.samples = loaded.(*samples)
	} else {
		r.samples = &samples{Input: input}
		if err := r.samples.load(r); err != nil {
			r.Misuse(err)
		}
		r.shared.Store(samplesKey{}, r.samples)
	}
	r.mu.Lock()
	if r.script == nil {
		r.script = r.samples.create(nil, nil, "").delete()
	}
	r.mu.Unlock()
	r.play()
}

func (s *samples) load(r *Run) error {
	if len(s.Samples) == 0 {
		return errors.New("Operator.Samples is empty: want files or directories with objects to create, such as config/samples")
	}
	var err, unserved error
	s.skipped, err = manifests.EachSample(s.Samples, func(obj *unstructured.Unstructured) error {
		err := s.add(r.served, obj)
		if _, ok := r.served.ByKind(obj.GroupVersionKind()); !ok {
			unserved = cmp.Or(unserved, err)
		}
		return err
	})
	if !slices.ContainsFunc(s.objects, (*sample).isCustom) { // so that kind was probably the one to explore
		err = cmp.Or(err, unserved)
	}
	if err != nil {
		return fmt.Errorf("Operator.Samples: %w", err)
	}
	s.assignTiers()
	for _, path := range slices.Concat(slices.Sorted(maps.Keys(s.Values)), s.OneWay) {
		if !slices.ContainsFunc(s.objects, func(o *sample) bool {
			schema, err := r.schemaOf(o.apiKind)
			return err == nil && schema.Has(path) && !within(path, "status")
		}) {
			return fmt.Errorf("Operator.Values or OneWay: no sample has a field %q: want a path such as spec.ports[].port", path)
		}
	}
	return nil
}

func (s *samples) add(served *kind.Set, obj *unstructured.Unstructured) error {
	k, ok := served.ByKind(obj.GroupVersionKind())
	switch {
	case !ok:
		const text = "the kind %q of apiVersion %q is not served: add its CRD to Operator.Manifests, or its Go kind to Cluster.Kinds"
		return manifests.Unusable{Err: fmt.Errorf(text, obj.GetKind(), obj.GetAPIVersion())}
	case obj.GetName() == "" && obj.GetGenerateName() == "":
		return fmt.Errorf("a %s has no metadata.name", k.Name)
	case k.Namespaced:
		obj.SetNamespace(cmp.Or(obj.GetNamespace(), "default"))
	default:
		obj.SetNamespace("")
	}
	obj.SetName(cmp.Or(obj.GetName(), obj.GetGenerateName()+"sample"))
	for _, assigned := range []string{"generateName", "resourceVersion", "uid", "managedFields"} { // as in the output of kubectl get
		unstructured.RemoveNestedField(obj.Object, "metadata", assigned)
	}
	maps.DeleteFunc(obj.Object, func(_ string, value any) bool { return value == nil })
	o := &sample{id: id{k.Name, obj.GetNamespace(), obj.GetName()}, apiKind: k, tree: obj.Object}
	if slices.ContainsFunc(s.objects, func(other *sample) bool { return other.id == o.id && other.apiKind.Is(k) }) {
		const text = "there is another %s: all samples are created together, so explore alternatives in separate tests"
		return manifests.Unusable{Err: fmt.Errorf(text, o)}
	}
	if _, _, err := served.DecodePartial([]byte(encode(o.tree))); err != nil {
		return fmt.Errorf("%s: %w", o, err)
	}
	s.objects = append(s.objects, o)
	return nil
}

// assignTiers assumes that the controller reconciles the custom objects. Without any, it picks the most specific built-in objects.
func (s *samples) assignTiers() {
	rank := func(o *sample) int {
		switch {
		case o.isCustom():
			return 3
		case o.kind == "Namespace":
			return 0
		case o.kind == "ConfigMap" || o.kind == "Secret":
			return 1
		}
		return 2
	}
	slices.SortStableFunc(s.objects, func(a, b *sample) int { return rank(a) - rank(b) })
	top := rank(s.objects[len(s.objects)-1])
	candidates := s.objects[slices.IndexFunc(s.objects, func(o *sample) bool { return rank(o) == top }):]
	isNamed := func(o *sample) bool {
		return slices.ContainsFunc(candidates, func(other *sample) bool {
			return other != o && strings.Contains(encode(other.tree["spec"]), encode(o.name))
		})
	}
	circular := !slices.ContainsFunc(candidates, func(o *sample) bool { return !isNamed(o) })
	for _, o := range candidates {
		if o.tier = primary; isNamed(o) && !circular {
			o.tier = referenced
		}
	}
	slices.SortStableFunc(candidates, func(a, b *sample) int { return cmp.Compare(a.tier, b.tier) })
}

func (s *samples) of(tiers ...tier) []*sample {
	return slices.DeleteFunc(slices.Clone(s.objects), func(o *sample) bool { return !slices.Contains(tiers, o.tier) })
}
