package apiserver

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// similarJSON draws from few values, so that many are equal and many nearly so.
func similarJSON(r *rand.Rand, depth int) any {
	leaves := []any{nil, true, false, int64(0), int64(1), 0.0, 1.0, "", "a", "1", []any(nil), map[string]any(nil), int32(1), int32(2)}
	switch choice := r.IntN(4); {
	case depth == 0 || choice == 0:
		return leaves[r.IntN(len(leaves))]
	case choice == 1:
		list := []any{}
		for range r.IntN(3) {
			list = append(list, similarJSON(r, depth-1))
		}
		return list
	}
	object := map[string]any{}
	for range r.IntN(3) {
		object[[]string{"a", "b", ""}[r.IntN(3)]] = similarJSON(r, depth-1)
	}
	return object
}

func TestSharingChangesNoCustomResource(t *testing.T) {
	s := newSharing()
	for seed := range uint64(20_000) {
		object := func() map[string]any { return map[string]any{"spec": similarJSON(rand.New(rand.NewPCG(seed, 0)), 3)} }
		u := &unstructured.Unstructured{Object: object()}
		s.share(u, nil, false)
		require.Equal(t, object(), u.Object)
	}
}

func TestCustomResourcesShareEqualMaps(t *testing.T) {
	s := newSharing()
	address := func(object map[string]any, path ...string) uintptr {
		value, _, err := unstructured.NestedFieldNoCopy(object, path...)
		require.NoError(t, err)
		return reflect.ValueOf(value).Pointer()
	}
	var shared []map[string]any
	for i := range int64(6) { // a part is remembered when it is met again, which a collision may delay
		given := map[string]any{
			"metadata": map[string]any{"name": "same"},
			"spec":     map[string]any{"number": i, "limits": map[string]any{"cpu": "1"}},
		}
		u, limits := &unstructured.Unstructured{Object: given}, address(given, "spec", "limits")
		s.share(u, nil, false)
		require.Equal(t, limits, address(given, "spec", "limits"), "an older version may have the same spec")
		shared = append(shared, u.Object)
	}
	require.Equal(t, address(shared[4], "spec", "limits"), address(shared[5], "spec", "limits"))
	require.NotEqual(t, address(shared[4], "metadata"), address(shared[5], "metadata"))
}
