package expr_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/ext"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/expr"
)

func withBindings(t *testing.T) *expr.Env {
	e, err := env(t).With(ext.Bindings(ext.BindingsVersion(0)))
	require.NoError(t, err)
	return e
}

func TestSharedValuesCannotMultiply(t *testing.T) {
	e, letters := withBindings(t), strings.Repeat("a", 1000)
	for _, double := range []string{
		`.map(x, dyn([x, x]))`, `.map(x, dyn({1: x, 2: x}))`, `.map(x, dyn(x + x))`, `.map(x, dyn([optional.of(x), optional.of(x)]))`,
		`.map(x, dyn([1, 2].transformMap(i, v, x)))`, `.map(x, cel.bind(y, x, dyn([y, y])))`,
	} {
		value, err := evalWith(t, e, `[dyn([a])]`+strings.Repeat(double, 8)+`.all(x, x == x)`, letters)
		require.NoError(t, err, double)
		require.Equal(t, true, value)
		_, err = evalWith(t, e, `[dyn([a])]`+strings.Repeat(double, 22)+`.size() == 1 || true`, letters)
		require.ErrorIs(t, err, expr.ErrCost, double)
	}
}

func TestVariablesCannotMultiply(t *testing.T) {
	scope, err := env(t).Scope(nil, true)
	require.NoError(t, err)
	var last ref.Val = types.String(strings.Repeat("a", 1000))
	_, err = scope.Define("last", `dyn(1)`)
	require.NoError(t, err)
	double, err := scope.Compile(`Object{a: variables.last, b: variables.last}`)
	require.NoError(t, err)
	for i := 0; i < 20 && err == nil; i++ {
		variables := expr.Lazy([]string{"last"}, func(string) ref.Val { return last })
		last, _, err = double.Value(t.Context(), map[string]any{"variables": variables})
	}
	require.ErrorContains(t, err, "actual cost limit exceeded")
}

func TestVisitsOfNestedValuesAddUp(t *testing.T) {
	e := withBindings(t)
	eval := func(call string, times int) (int64, error) {
		const loop = `cel.bind(flat, a.split(''), cel.bind(x, [flat], lists.range(%d).all(i, [%s].size() == 1)))`
		variables := map[string]*expr.Type{"a": expr.Simple(cel.StringType, 4000, 1)}
		p, err := e.Compile(fmt.Sprintf(loop, times, call), expr.Options{Variables: variables})
		require.NoError(t, err)
		_, cost, err := p.Eval(t.Context(), map[string]any{"a": strings.Repeat("a", 4000)})
		return cost, err
	}
	for _, call := range []string{
		`x == x`, `x != x`, `optional.of(x) == optional.of(x)`, `flat in x`, `'b' in dyn(flat)`, `x.indexOf(flat)`, `x.lastIndexOf(flat)`,
		`sets.contains(x, x)`, `sets.intersects(x, x)`, `sets.equivalent(x, x)`, `x.distinct().size()`, `flat.isSorted()`, `flat.min()`,
		`flat.max()`, `x.flatten().size()`, `dyn(flat).sort().size()`, `x.indexOf(x[1]) == 0 || true`,
	} {
		cost, err := eval(call, 10)
		require.NoError(t, err, call)
		require.Greater(t, cost, int64(10*1500), call)
	}
	_, err := eval(`x == x`, 500)
	require.ErrorIs(t, err, expr.ErrCost)
}

// cel-go appends to an empty list of cel.bind in place, so that the list could contain itself.
func TestBoundListIsImmutable(t *testing.T) {
	e := withBindings(t)
	for _, text := range []string{`cel.bind(x, [], (x + [1]).size() == 1 && x == [])`, `cel.bind(x, [], x + [dyn(x)] != x)`} {
		value, err := evalWith(t, e, text, "")
		require.NoError(t, err, text)
		require.Equal(t, true, value, text)
	}
}

func TestOrdinaryExpressionsCostWhatCELCharges(t *testing.T) {
	var items []any
	for i := range 400 {
		items = append(items, map[string]any{"name": fmt.Sprint("item-", i), "args": []any{strings.Repeat("a", 200), "b"}, "port": int64(i)})
	}
	variables := map[string]any{"all": items, "few": items[:20], "object": map[string]any{"items": items}}
	declared := map[string]*expr.Type{}
	options := []cel.EnvOption{ext.Sets(), ext.Strings(ext.StringsVersion(2)), ext.Lists(ext.ListsVersion(3)), ext.TwoVarComprehensions()}
	for name := range variables {
		declared[name] = expr.Simple(cel.DynType, 1000, 1)
		options = append(options, cel.Variable(name, cel.DynType))
	}
	plain, err := cel.NewEnv(options...)
	require.NoError(t, err)
	e := env(t)
	for _, text := range []string{
		`object == object`, `few == few`, `all != []`, `few.all(x, x in few)`, `sets.contains(few, few)`, `few.distinct() == few`,
		`(few + few).filter(x, x.port > 3).map(x, x.name).size() == 32`, `all.all(x, x.name in ['a', 'b'] || x.port + 1 > 0)`,
		`few.transformMap(i, x, x.args).size() == 20`, `few.map(x, x.args).flatten().size() == 40`, `{'a': [1]} != {'a': [few[0].port]}`,
		`few.all(x, x.name.matches(x.name))`, `'%s'.format([few[0].name]) != ''`,
		`object.missing == few[0] || true`, `object.missing.matches(few[0].name) || true`, `object.missing + few == few || true`,
	} {
		ast, issues := plain.Compile(text)
		require.NoError(t, issues.Err())
		reference, err := plain.Program(ast, cel.EvalOptions(cel.OptOptimize, cel.OptTrackCost))
		require.NoError(t, err)
		_, details, err := reference.Eval(variables)
		require.NoError(t, err)

		p, err := e.Compile(text, expr.Options{Variables: declared})
		require.NoError(t, err)
		value, cost, err := p.Eval(t.Context(), variables)
		require.NoError(t, err, text)
		require.Equal(t, true, value, text)
		require.EqualValues(t, *details.ActualCost(), cost, text)
	}
}
