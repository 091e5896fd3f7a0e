package fieldmanager

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strconv"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	smdschema "sigs.k8s.io/structured-merge-diff/v6/schema"
	"sigs.k8s.io/structured-merge-diff/v6/typed"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/openapi"
)

// types are the merge types of one version of a kind.
type types struct {
	kind *kind.Kind
	typ  typed.ParseableType

	shape  *shape  // for the quick way; nil for kinds without a Go type
	layout *layout // for the fast path of custom resources; nil for other kinds
	sets   *sets
}

func newTypes(k *kind.Kind) (*types, error) {
	t := &types{kind: k, typ: typed.DeducedParseableType}
	if k.IsDynamic() && k.Schema == nil {
		return t, nil
	}
	if !k.IsDynamic() {
		if known := storedClosure(openapi.Name(k)); known != nil {
			t.typ = (&typed.Parser{Schema: smdschema.Schema{Types: known}}).Type(openapi.Name(k))
			t.compare()
			return t, nil
		}
	}
	set, err := kind.NewSet(k)
	if err != nil {
		return nil, err
	}
	converted, err := typesFromSchemas(set)
	if err != nil {
		return nil, fmt.Errorf("merge types of %s: %w", k, err)
	}
	parser := typed.Parser{Schema: smdschema.Schema{Types: converted}}
	t.typ = parser.Type(openapi.Name(k))
	if !t.typ.IsValid() {
		return nil, fmt.Errorf("merge types of %s: there is no %s", k, openapi.Name(k))
	}
	if !k.IsDynamic() {
		t.compare()
	} else if k.Custom != nil {
		t.sets, t.layout = newSets(), layouts{t.typ.Schema, map[namedType]*layout{}}.of(t.typ.TypeRef)
	}
	return t, nil
}

// compare prepares the quick way.
func (t *types) compare() {
	t.sets = newSets()
	s := shapes{schema: t.typ.Schema, made: map[shapeKey]*shape{}}
	t.shape = s.of(reflect.TypeOf(t.kind.New()), t.typ.TypeRef)
}

// typed gives an object its merge types.
func (t *types) typed(obj runtime.Object, opts ...typed.ValidationOptions) (*typed.TypedValue, error) {
	if u, ok := obj.(*unstructured.Unstructured); ok {
		return t.typ.FromUnstructured(u.Object, opts...)
	}
	inst, err := unwrap(obj)
	if err != nil {
		return nil, err
	}
	if t.kind.Protobuf() {
		return t.typ.FromStructured(inst, opts...)
	}
	m, err := t.kind.EncodeMap(inst) // structured-merge-diff reads few of the types that an application may have
	if err != nil {
		return nil, err
	}
	return t.typ.FromUnstructured(m, opts...)
}

// converter defaults and converts the objects of one kind, and gives them their merge types.
type converter struct {
	types    *types // of the request's version
	manager  *Manager
	ctx      context.Context // of the request, for conversions by a webhook
	versions []*kind.Kind
}

// version finds the version that an object says it has, or that is asked for.
func (c converter) version(gv schema.GroupVersion) (*kind.Kind, bool) {
	for _, k := range c.versions {
		if k.GroupVersionKind().GroupVersion() == gv {
			return k, true
		}
	}
	return nil, false
}

// toTyped gives an object the merge types of its version.
func (c converter) toTyped(obj runtime.Object, opts ...typed.ValidationOptions) (*typed.TypedValue, error) {
	gvk := obj.GetObjectKind().GroupVersionKind()
	if gvk == c.types.kind.GroupVersionKind() {
		return c.types.typed(obj, opts...)
	}
	k, ok := c.version(gvk.GroupVersion())
	if !ok {
		return nil, runtime.NewNotRegisteredErrForKind(c.types.kind.String(), gvk)
	}
	t, err := c.manager.typesOf(k)
	if err != nil {
		return nil, err
	}
	return t.typed(obj, opts...)
}

// toObject is the reverse; the object is unstructured.
func (c converter) toObject(v *typed.TypedValue) (runtime.Object, error) {
	m, ok := v.AsValue().Unstructured().(map[string]any)
	if !ok {
		return nil, fmt.Errorf("%s: the value is no object", c.types.kind)
	}
	return &unstructured.Unstructured{Object: m}, nil
}

// Default fills what is left out.
func (c converter) Default(obj runtime.Object) {
	if u, ok := obj.(*unstructured.Unstructured); ok && c.types.kind.IsDynamic() { // it shares parts with the live object
		if own, ok := c.types.kind.Copy(u).(*unstructured.Unstructured); ok {
			u.Object = own.Object
		}
	}
	if inst, err := unwrap(obj); err == nil && c.types.kind.Default != nil {
		c.types.kind.Default(inst)
	}
}

// toVersion makes of an unstructured object one of the kind's Go type, and of one version another.
func (c converter) toVersion(in runtime.Object, target runtime.GroupVersioner) (runtime.Object, error) {
	from, ok := c.version(in.GetObjectKind().GroupVersionKind().GroupVersion())
	if !ok {
		return nil, runtime.NewNotRegisteredErrForKind(c.types.kind.String(), in.GetObjectKind().GroupVersionKind())
	}
	if from.Custom != nil {
		return c.convertCustom(in, from, target)
	}
	var to *kind.Kind
	for _, k := range c.versions {
		gvk := k.GroupVersionKind()
		if found, ok := target.KindForGroupVersionKinds([]schema.GroupVersionKind{gvk}); ok && found == gvk && k.Group == from.Group { // Managers that wrote an Event through the other group are dropped.
			to = k
		}
	}
	if to == nil {
		return nil, runtime.NewNotRegisteredErrForTarget(c.types.kind.String(), nil, target)
	}
	obj, err := instance(from, in)
	if err != nil || from == to {
		return obj, err
	}
	inst, err := unwrap(obj)
	if err != nil {
		return nil, err
	}
	stored, err := from.ToStored(c.ctx, inst)
	if err != nil {
		return nil, err
	}
	out, err := to.FromStored(c.ctx, []kind.Instance{stored})
	if err != nil {
		return nil, err
	}
	return wrap(to, out[0]), nil
}

// convertCustom converts a custom resource directly and without pruning, so a field that the target version lacks is an error
// later. So is a version that was removed from the CRD.
func (c converter) convertCustom(in runtime.Object, from *kind.Kind, target runtime.GroupVersioner) (runtime.Object, error) {
	gvk, ok := target.KindForGroupVersionKinds([]schema.GroupVersionKind{from.GroupVersionKind()})
	if !ok {
		return nil, fmt.Errorf("%v is unstructured and is not suitable for converting to %q", from.GroupVersionKind(), target)
	}
	to, ok := c.version(gvk.GroupVersion())
	if !ok {
		return nil, fmt.Errorf("request to convert CR to an invalid group/version: %s", gvk.GroupVersion())
	}
	obj, err := unwrap(in)
	if err != nil || to == from {
		return in, err
	}
	if obj, err = from.Custom.Convert(c.ctx, obj, to); err != nil {
		return nil, err
	}
	return wrap(to, obj), nil
}

// instance makes an object of the kind's Go type, if it has one.
func instance(k *kind.Kind, in runtime.Object) (runtime.Object, error) {
	u, ok := in.(*unstructured.Unstructured)
	if !ok || k.IsDynamic() {
		return in, nil
	}
	if !k.Protobuf() {
		return ownInstance(k, u)
	}
	obj := k.New()
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, obj); err != nil {
		return nil, err
	}
	k.Stamp(obj)
	return wrap(k, obj), nil
}

var errLargeNumber = fmt.Errorf("server-side apply knows whole numbers up to %d, use an update or a merge patch for larger ones",
	int64(math.MaxInt64))

// ownInstance makes an object of an application's Go type.
func ownInstance(k *kind.Kind, u *unstructured.Unstructured) (runtime.Object, error) {
	var large numbers
	data, err := json.Marshal(large.in(u.Object))
	if err != nil {
		return nil, fmt.Errorf("%s: encode JSON: %w", k, err)
	}
	obj, err := k.DecodeJSON(data, false)
	switch {
	case err != nil && large.some:
		return nil, fmt.Errorf("%w: %w", err, errLargeNumber)
	case err != nil:
		return nil, err
	}
	return wrap(k, obj), nil
}

// numbers finds those that were rounded when they were read: whole ones beyond int64.
type numbers struct{ some bool }

// in is a JSON value whose large numbers have an exponent. A field of whole numbers refuses these, rather than to take another number than
// was meant.
func (n *numbers) in(v any) any {
	switch t := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(t))
		for name, each := range t {
			out[name] = n.in(each)
		}
		return out
	case []any:
		out := make([]any, len(t))
		for i, each := range t {
			out[i] = n.in(each)
		}
		return out
	case float64:
		if math.Abs(t) >= 1<<63 {
			n.some = true
			return json.Number(strconv.FormatFloat(t, 'e', -1, 64))
		}
	}
	return v
}

// object lets instances whose Go type is the application's pass as a runtime.Object.
type object struct {
	kind.Instance
	kind *kind.Kind
}

// DeepCopyObject copies as the kind does.
func (o object) DeepCopyObject() runtime.Object { return object{o.kind.Copy(o.Instance), o.kind} }

func wrap(k *kind.Kind, obj kind.Instance) runtime.Object {
	// A struct that embeds a kind.Object has a DeepCopyObject that copies only that part.
	if o, ok := obj.(runtime.Object); ok && (k.Protobuf() || k.IsDynamic() || reflect.TypeOf(obj) != k.GoType()) {
		return o
	}
	return object{obj, k}
}

func unwrap(obj runtime.Object) (kind.Instance, error) {
	switch o := obj.(type) {
	case object:
		return o.Instance, nil
	case kind.Instance:
		return o, nil
	}
	return nil, fmt.Errorf("a %T is no object with metadata", obj)
}
