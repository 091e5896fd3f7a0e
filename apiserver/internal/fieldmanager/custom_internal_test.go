package fieldmanager

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

const customPart = `{"type":"object","properties":{
"a":{"type":"string"},"b":{"type":"number"},"any":{"x-kubernetes-preserve-unknown-fields":true},
"open":{"type":"object","x-kubernetes-preserve-unknown-fields":true,"properties":{"a":{"type":"string"}}},
"map":{"type":"object","x-kubernetes-map-type":"%s","additionalProperties":{"type":"object","properties":{"a":{"type":"string"},"b":{"type":"number"}}}},
"set":{"type":"array","x-kubernetes-list-type":"%s","items":{"type":"string"}},
"list":{"type":"array","x-kubernetes-list-type":"map","x-kubernetes-list-map-keys":["b","a"],
"items":{"type":"object","properties":{"a":{"type":"string"},"b":{"type":"number"},"c":{"type":"string"}}}}}}`

func customKind(t *testing.T, mapType, listType string) *kind.Kind {
	part := fmt.Sprintf(customPart, mapType, listType)
	schema := fmt.Sprintf(`{"type":"object","properties":{"spec":%s,"status":%[1]s,"other":{"type":"string"}}}`, part)
	k, err := kind.Dynamic(kind.Kind{
		Group: "example.com", Version: "v1", Name: "Game", Custom: &kind.Custom{}, Schema: func() []byte { return []byte(schema) },
		Strategy: kind.Strategy{Status: true, Default: func(obj kind.Instance) {
			if spec, ok := obj.(*unstructured.Unstructured).Object["spec"].(map[string]any); ok && spec["a"] == nil {
				spec["a"] = "default"
			}
		}},
	})
	require.NoError(t, err)
	return k.Kind()
}

// randomCustom returns an object whose shape depends on one source and whose values depend on another.
func randomCustom(shape, r *rand.Rand) *unstructured.Unstructured {
	pick := func(r *rand.Rand, of ...any) any { return of[r.IntN(len(of))] }
	some := func(all map[string]any) map[string]any {
		for _, name := range []string{"a", "b", "c", "any", "open", "map", "set", "list", "spec", "status", "other", "labels", "finalizers"} {
			if _, ok := all[name]; ok && shape.IntN(2) == 0 {
				delete(all, name)
			} else if ok && r.IntN(150) == 0 {
				all[name] = pick(r, nil, true, "<")
			}
		}
		return all
	}
	text := func() any { return pick(r, "x", "x", "x", "y") }
	flat := func() map[string]any {
		return some(map[string]any{"a": text(), "b": pick(r, int64(1), int64(1), 1.0, 1.5)})
	}
	list := func(item func(key any) any) []any {
		out := []any{}
		for range shape.IntN(3) {
			out = append(out, item(pick(shape, "p", "q", "r", "s", "t")))
		}
		return out
	}
	part := func() map[string]any {
		return some(map[string]any{
			"a": text(), "b": int64(2), "any": pick(shape, text(), flat(), []any{text()}), "open": some(map[string]any{"a": text(), "c": flat()}),
			"map": some(map[string]any{"a": flat(), "b": flat()}), "set": list(func(key any) any { return key }),
			"list": list(func(key any) any { return map[string]any{"a": key, "b": int64(1), "c": text()} }),
		})
	}
	u := &unstructured.Unstructured{Object: some(map[string]any{
		"apiVersion": "example.com/v1", "kind": "Game", "spec": part(), "status": part(), "other": text(),
		"metadata": some(map[string]any{"name": "a", "labels": some(map[string]any{"a": text(), "b": text()}), "finalizers": list(func(key any) any { return key })}),
	})}
	return u
}

// TestFastPathOfCustomResources compares random writes with structured-merge-diff's results.
func TestFastPathOfCustomResources(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		kinds := []*kind.Kind{customKind(t, "granular", "set"), customKind(t, "atomic", "atomic")}
		managers := []*Manager{New(func() []*kind.Kind { return kinds[:1] }), New(func() []*kind.Kind { return kinds[1:] })}
		fast := map[bool]int{}
		for seed := range uint64(400) {
			r := rand.New(rand.NewPCG(seed, 0))
			var live kind.Instance
			for range 8 {
				time.Sleep(time.Duration(r.IntN(2)) * time.Second)
				schema, who := r.IntN(12)/11, r.IntN(3)
				k, m, manager, subresource := kinds[schema], managers[schema], fmt.Sprint("m", who), []string{"", "", subStatus}[who]
				sent := randomCustom(rand.New(rand.NewPCG(seed, uint64(who+r.IntN(8)/7))), r)
				before, isApply := live, r.IntN(3) > 0
				if before == nil {
					before = k.New()
				}
				var got, want kind.Instance
				var err error
				if isApply {
					got = m.quickApply(k, subresource, before, sent.Object, manager)
					want, err = m.apply(t.Context(), k, subresource, k.Copy(before), sent.DeepCopy().Object, manager, r.IntN(2) == 0)
				} else {
					if obj := k.Copy(sent); m.quickUpdate(k, subresource, live, obj, manager) {
						got = obj
					}
					want = k.Copy(sent)
					err = m.update(t.Context(), k, subresource, live, want, manager)
				}
				if got != nil {
					fast[isApply]++
					require.NoError(t, err, "seed %d", seed)
					if !jsonvalue.Equal(want.(*unstructured.Unstructured).Object, got.(*unstructured.Unstructured).Object) {
						require.Equal(t, want, got, "seed %d, apply %v: %v over %v", seed, isApply, sent, before)
					}
				}
				if err == nil {
					live = want
					live.SetUID("1")
				}
			}
		}
		require.Greater(t, fast[true], 400)
		require.Greater(t, fast[false], 400)
	})
}
