package definitions

import (
	"fmt"
	"testing"

	celgo "github.com/google/cel-go/cel"
	"github.com/stretchr/testify/require"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"

	"github.com/keelson-dev/keelson/apiserver/expr"
)

// TestSpent compares the results of rules and their runtime cost, since an object is also rejected for its cost.
func TestSpent(t *testing.T) {
	env, err := expr.NewEnv()
	require.NoError(t, err)
	text := expr.Simple(celgo.StringType, -1, 2)
	number := expr.Simple(celgo.IntType, 0, 1)
	samples := map[string]struct {
		of     *expr.Type
		values []any
	}{
		"{type: string}": {text, []any{
			"", "a", "3", "10", "1.2.3", "v1.2", "v01.002.3-rc.1+b", "1.2-rc", "1.2.3-01", "1.2.3-rc.01a", "1.02.3", "1.2.3.4", "99999999999999999999.1.1", "1.2.3+01", "10.0.0.1", "fd00::1", "10.0.0.0/8", "fd00::/8", "https://example.com/a?b=c&d=e", "1500m", "5s", "2000-01-01T00:00:00Z", "a.b,c.d,e",
			"9d5b4c0e-5f0c-4b0e-8a86-6d1b4a0a9d11", "a longer text with some words in it, which is more than a few tens of characters, and bäd öncs",
		}},
		"{type: array, items: {type: string}}":                 {expr.List(text, -1), []any{[]any{}, []any{"a"}, []any{"abc", "a", "a longer text, and then some", "abc"}}},
		"{type: array, maxItems: 20, items: {type: integer}}":  {expr.List(number, -1), []any{[]any{int64(1)}, []any{int64(3), int64(1), int64(2)}}},
		"{type: object, additionalProperties: {type: string}}": {expr.Map(text, -1), []any{map[string]any{}, map[string]any{"a": "b"}}},
	}
	compared := 0
	for _, group := range costs {
		sample, ok := samples[group.schema]
		if !ok {
			continue
		}
		for _, rule := range group.rules {
			compiled := estimate(t, withRule(group.schema, rule))
			ours, err := env.Compile(rule, expr.Options{Variables: map[string]*expr.Type{"self": sample.of, "oldSelf": sample.of}})
			require.Equal(t, compiled.Error == nil, err == nil, "%s: %v, %v", rule, compiled.Error, err)
			if err != nil {
				continue
			}
			for _, v := range sample.values {
				old := sample.values[0]
				s := structuralOf(t, group.schema)
				out, details, wantErr := compiled.Program.ContextEval(t.Context(), map[string]any{"self": cel.UnstructuredToVal(v, s), "oldSelf": cel.UnstructuredToVal(old, s)})
				want := fmt.Sprintf("error, after %d", *details.ActualCost())
				if wantErr == nil {
					want = fmt.Sprintf("%v for %d", out.Value(), *details.ActualCost())
				}
				out2, cost, gotErr := ours.Eval(t.Context(), map[string]any{"self": v, "oldSelf": old})
				got := fmt.Sprintf("error, after %d", cost)
				if gotErr == nil {
					got = fmt.Sprintf("%v for %d", out2, cost)
				}
				if want != got {
					t.Errorf("%s of %q: upstream %s, Keelson %s (%v, %v)", rule, v, want, got, wantErr, gotErr)
				}
				compared++
			}
		}
	}
	require.Greater(t, compared, 1000)
}
