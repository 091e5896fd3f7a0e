package controllertest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kruntime "k8s.io/apimachinery/pkg/runtime"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/randfill"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// RoundTripConfig adjusts [RoundTrip]. The zero value works.
type RoundTripConfig struct {
	// Seed generates the first object of each version, Seed+1 the second, and so on. Every run tries the same objects.
	Seed int64

	// Objects is how many objects of each version are tried. 0 means 200.
	Objects int

	// Constrain changes a random object, of either version, into one that can occur: defaults and validation are not applied.
	// Nil leaves all values random.
	Constrain func(obj kind.Instance)
}

// RoundTrip fails the test unless random objects stay the same when they are converted from the stored version to version and back,
// and the other way round. The failure names the fields that differ, and the seed. A conversion must not fail or change its input either.
//
// Objects are compared as JSON, where null, empty lists and empty maps equal absent fields. Both versions need a Go type.
func RoundTrip(t testing.TB, version *kind.Kind, cfg RoundTripConfig) {
	t.Helper()
	if err := cfg.run(t.Context(), version); err != nil {
		t.Fatalf("RoundTrip: %v", err)
	}
}

func (cfg RoundTripConfig) run(ctx context.Context, version *kind.Kind) error {
	switch {
	case version == nil || version.Hub == nil || version.Hub.Kind == nil:
		return fmt.Errorf("%v has no conversions: pass a version that is not the stored one", version)
	case version.IsDynamic() || version.Stored().IsDynamic():
		return fmt.Errorf("%s: both versions need a Go type", version)
	case cfg.Objects < 0:
		return fmt.Errorf("RoundTripConfig.Objects is %d: want 0 or more", cfg.Objects)
	}
	for i := range cmp.Or(cfg.Objects, 200) {
		seed := cfg.Seed + int64(i)
		for _, way := range [][2]*kind.Kind{{version.Stored(), version}, {version, version.Stored()}} {
			if err := cfg.try(ctx, way[0], way[1], seed); err != nil {
				return fmt.Errorf("%s from %s to %s and back, seed %d: %w", version.Name, way[0].APIVersion(), way[1].APIVersion(), seed, err)
			}
		}
	}
	return nil
}

func (cfg RoundTripConfig) try(ctx context.Context, from, via *kind.Kind, seed int64) error {
	obj := from.New()
	if err := fillRandomly(obj, seed); err != nil {
		return err
	}
	if from.Namespaced {
		obj.SetNamespace(metav1.NamespaceDefault)
	}
	if cfg.Constrain != nil {
		cfg.Constrain(obj)
	}
	obj, before, err := throughJSON(from, obj)
	if err != nil {
		return fmt.Errorf("the random object is malformed, so correct it in Constrain: %w", err)
	}
	if obj, err = convertVersion(ctx, obj, from, via); err != nil {
		return err
	}
	if obj, err = convertVersion(ctx, obj, via, from); err != nil {
		return err
	}
	return before.compare(from, obj)
}

func fillRandomly(obj kind.Instance, seed int64) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v: give the type that has this field a method RandFill(*rand.Rand)", p)
		}
	}()
	randfill.NewWithSeed(seed).NumElements(1, 2).MaxDepth(20).Funcs(
		func(*metav1.TypeMeta, randfill.Continue) {},
		func(m *metav1.ObjectMeta, c randfill.Continue) {
			m.Name = fmt.Sprint("object-", c.Intn(1000))
			c.Fill(&m.Labels)
			c.Fill(&m.Annotations)
		},
		func(q *resource.Quantity, c randfill.Continue) {
			*q = *resource.NewMilliQuantity(c.Int63n(1e6), resource.DecimalSI)
		},
		func(r *json.RawMessage, c randfill.Continue) { *r = fmt.Appendf(nil, `{"n":%d}`, c.Int31()) },
		func(r *kruntime.RawExtension, c randfill.Continue) { c.Fill((*json.RawMessage)(&r.Raw)) },
		func(v *any, c randfill.Continue) { *v = c.String(0) },
		oftenZero[int], oftenZero[int32], oftenZero[int64],
	).Fill(obj)
	return nil
}

// oftenZero exposes conversions that confuse zero with unset.
func oftenZero[T any](n *T, c randfill.Continue) {
	if c.Intn(5) > 0 {
		c.FillNoCustom(n)
	}
}

// convertVersion converts between two versions, of which one is the stored one.
func convertVersion(ctx context.Context, obj kind.Instance, from, to *kind.Kind) (kind.Instance, error) {
	obj, before, err := throughJSON(from, obj)
	if err != nil {
		return nil, err
	}
	stored, err := from.ToStored(ctx, obj)
	if err != nil {
		return nil, err
	}
	out, err := to.FromStored(ctx, []kind.Instance{stored})
	if err != nil {
		return nil, err
	}
	if err := before.compare(from, obj); err != nil {
		return nil, fmt.Errorf("the conversion to %s changed its input: %w", to.APIVersion(), err)
	}
	return out[0], nil
}

// throughJSON encodes and decodes an object, and returns the result and its field values.
func throughJSON(k *kind.Kind, obj kind.Instance) (kind.Instance, fieldValues, error) {
	data, err := k.EncodeJSON(obj)
	if err != nil {
		return nil, nil, err
	}
	var tree any
	if err := kjson.Unmarshal(data, &tree); err != nil {
		return nil, nil, err
	}
	values := fieldValues{}
	values.add("", tree)
	obj, err = k.DecodeJSON(data, false)
	return obj, values, err
}

// fieldValues holds the scalar values of an object as text, by path.
type fieldValues map[string]string

func (f fieldValues) add(path string, value any) {
	switch v := value.(type) {
	case nil:
	case map[string]any:
		for name, child := range v {
			f.add(path+"."+name, child)
		}
	case []any:
		for i, child := range v {
			f.add(fmt.Sprintf("%s[%d]", path, i), child)
		}
	default:
		f[strings.TrimPrefix(path, ".")] = fmt.Sprintf("%#v", v)
	}
}

// compare returns an error that lists the fields in which obj differs.
func (f fieldValues) compare(k *kind.Kind, obj kind.Instance) error {
	_, now, err := throughJSON(k, obj)
	if err != nil {
		return err
	}
	var lines []string
	for path, was := range f {
		if now[path] != was {
			lines = append(lines, fmt.Sprintf("%s was %s, is %s", path, was, cmp.Or(now[path], "absent")))
		}
		delete(now, path)
	}
	for path, is := range now {
		lines = append(lines, fmt.Sprintf("%s was absent, is %s", path, is))
	}
	if len(lines) == 0 {
		return nil
	}
	slices.Sort(lines)
	return fmt.Errorf("fields differ:\n\t%s", strings.Join(lines, "\n\t"))
}
