package device

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	"github.com/google/cel-go/ext"
	resourcev1 "k8s.io/api/resource/v1"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// Limits of the cache of compiled expressions.
const (
	remembered     = 1000
	rememberedTo   = time.Hour
	rememberedCost = 3 * footprint.MaxSelectorCost / 2
)

// Compiler compiles device selectors. Create one with [NewCompiler].
type Compiler struct {
	env     *expr.Env
	device  *expr.Type
	unknown *cel.Type // of an attribute
	known   atomic.Pointer[cache]
}

// cache is replaced when its selectors have cost more than rememberedCost together, since one of them can take megabytes.
type cache struct {
	*ttlcache.Cache[compiled]

	cost atomic.Int64
}

func newCache() *cache { return &cache{Cache: ttlcache.New[compiled](remembered)} }

type compiled struct {
	selector *Selector
	err      error
}

// NewCompiler returns a Compiler for stored expressions; see [expr.NewEnv].
func NewCompiler() (*Compiler, error) { return newCompiler(expr.NewEnv, cel.DynType) }

// NewStrictCompiler returns a Compiler for validating new expressions; see [expr.NewStrictEnv].
func NewStrictCompiler() (*Compiler, error) { return newCompiler(expr.NewStrictEnv, cel.DynType) }

// NewScalarCompiler is like NewStrictCompiler for devices whose attributes cannot be lists, as in Kubernetes with the feature gate
// DRAListTypeAttributes off.
func NewScalarCompiler() (*Compiler, error) { return newCompiler(expr.NewStrictEnv, cel.AnyType) }

func newCompiler(newEnv func() (*expr.Env, error), unknown *cel.Type) (*Compiler, error) {
	env, err := newEnv()
	if err != nil {
		return nil, err
	}
	if env, err = env.With(ext.Bindings(ext.BindingsVersion(0))); err != nil {
		return nil, err
	}
	attribute := expr.Simple(unknown, resourcev1.DeviceAttributeMaxValueLength, 1)
	most := int64(resourcev1.ResourceSliceMaxAttributesAndCapacitiesPerDevice)
	byDomain := func(t *expr.Type) *expr.Type {
		return expr.BoundedMap(expr.BoundedMap(t, most, resourcev1.DeviceMaxIDLength), most, resourcev1.DeviceMaxDomainLength)
	}
	c := &Compiler{env: env, unknown: unknown, device: expr.Object("kubernetes.DRADevice", map[string]*expr.Type{
		"driver":                   expr.Simple(cel.StringType, resourcev1.DriverNameMaxLength, 2),
		"allowMultipleAllocations": expr.Simple(cel.BoolType, 1, 4),
		"attributes":               byDomain(attribute),
		"capacity":                 byDomain(expr.Simple(expr.QuantityType(), 0, 1)),
	}, 2)}
	c.known.Store(newCache())
	return c, nil
}

// Selector is a compiled device selector expression.
type Selector struct{ program *expr.Program }

// MaxCost returns the estimated cost of the selector for the largest device that the API allows.
func (s *Selector) MaxCost() uint64 { return s.program.Estimate }

// Compile compiles a selector expression. The error message is suitable for showing to the expression's author.
func (c *Compiler) Compile(text string) (*Selector, error) {
	key := sha256.Sum256([]byte(text))
	if known, ok := c.known.Load().Get(key); ok {
		return known.selector, known.err
	}
	var out compiled
	p, err := c.env.Compile(text, expr.Options{Variables: map[string]*expr.Type{"device": c.device}, OrUnknown: true, Unknown: c.unknown, Unbounded: true})
	if err != nil {
		out.err = err
	} else {
		out.selector = &Selector{p}
	}
	known, cost := c.known.Load(), footprint.Expression(text)
	if known.cost.Add(cost) > rememberedCost {
		known = newCache()
		known.cost.Store(cost)
		c.known.Store(known)
	}
	known.Put(key, out, time.Now().Add(rememberedTo))
	return out.selector, out.err
}

// Value is a device in the form in which CEL expressions evaluate it.
type Value struct {
	fields map[string]any
	err    error
}

// Of returns the Value for a device of the named driver.
func Of(driver string, d *resourcev1.Device) Value {
	attributes, capacity := map[string]any{}, map[string]any{}
	put := func(into map[string]any, name resourcev1.QualifiedName, v any) {
		domain, id, ok := strings.Cut(string(name), "/")
		if !ok {
			domain, id = driver, string(name)
		}
		if into[domain] == nil {
			into[domain] = map[string]any{}
		}
		into[domain].(map[string]any)[id] = v
	}
	for name, a := range d.Attributes {
		v, err := attributeValue(&a)
		if err != nil {
			return Value{err: fmt.Errorf("attribute %s: %w", name, err)}
		}
		put(attributes, name, v)
	}
	for name, c := range d.Capacity {
		put(capacity, name, expr.Quantity(c.Value))
	}
	return Value{fields: map[string]any{
		"driver":                   driver,
		"allowMultipleAllocations": d.AllowMultipleAllocations != nil && *d.AllowMultipleAllocations,
		"attributes":               domains{types.NewStringInterfaceMap(types.DefaultTypeAdapter, attributes)},
		"capacity":                 domains{types.NewStringInterfaceMap(types.DefaultTypeAdapter, capacity)},
	}}
}

// attributeValue returns the one value that is set.
func attributeValue(a *resourcev1.DeviceAttribute) (any, error) {
	switch {
	case a.IntValue != nil:
		return *a.IntValue, nil
	case a.BoolValue != nil:
		return *a.BoolValue, nil
	case a.StringValue != nil:
		return *a.StringValue, nil
	case a.VersionValue != nil:
		return expr.Semver(*a.VersionValue)
	case a.IntValues != nil:
		return a.IntValues, nil
	case a.BoolValues != nil:
		return a.BoolValues, nil
	case a.StringValues != nil:
		return a.StringValues, nil
	case a.VersionValues != nil:
		out := make([]ref.Val, len(a.VersionValues))
		for i, text := range a.VersionValues {
			var err error
			if out[i], err = expr.Semver(text); err != nil {
				return nil, err
			}
		}
		return out, nil
	}
	return nil, errors.New("it has no value of a known type")
}

// domains is a map in which an unknown domain is an empty map.
type domains struct{ traits.Mapper }

// Find looks up a domain.
func (m domains) Find(key ref.Val) (ref.Val, bool) {
	if v, ok := m.Mapper.Find(key); ok {
		return v, true
	}
	return types.DefaultTypeAdapter.NativeToValue(map[string]any{}), true
}

// maxEvaluation is about ten times what the cost limit allows. It stops loops over steps that cost too little, such as the size of a long
// string.
const maxEvaluation = 3 * time.Second

// Matches reports whether the selector matches the device. It fails if the evaluation costs too much or takes more than three seconds.
func (s *Selector) Matches(ctx context.Context, d Value) (bool, error) {
	if d.err != nil {
		return false, d.err
	}
	ctx, cancel := context.WithTimeout(ctx, maxEvaluation)
	defer cancel()
	out, _, err := s.program.Eval(ctx, map[string]any{"device": d.fields})
	if err != nil {
		return false, err
	}
	ok, isBool := out.(bool)
	if !isBool {
		return false, fmt.Errorf("the expression gave %.100s, must be true or false", fmt.Sprint(out))
	}
	return ok, nil
}
