package builtin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/randfill"

	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestReread fills objects of all kinds at random, and checks that Reread has the same effect as storing and reading them.
func TestReread(t *testing.T) {
	for seed := range int64(20) {
		fill := randfill.NewWithSeed(seed).NilChance(0.4).NumElements(0, 2).MaxDepth(14).Funcs(
			func(*metav1.TypeMeta, randfill.Continue) {}, // of the claims in a StatefulSet, where defaults fill it
			func(at *time.Time, c randfill.Continue) { *at = time.Unix(c.Int63n(1<<33), c.Int63n(1e9)).UTC() },
			func(q *resource.Quantity, c randfill.Continue) {
				*q = *resource.NewMilliQuantity(c.Int63n(1e6), resource.DecimalSI)
			},
			func(x *runtime.RawExtension, c randfill.Continue) { x.Raw = []byte(`{"a":1}`) },
			func(f *metav1.FieldsV1, c randfill.Continue) { *f = *metav1.NewFieldsV1(`{"f:a":{}}`) },
			func(v *crd.JSON, c randfill.Continue) { v.Raw = []byte(`1`) },
			func(v *intstr.IntOrString, c randfill.Continue) { *v = intstr.FromInt32(c.Int31()) },
		)
		for _, k := range append(builtin.Kinds(), crd.Type().Kind(), aggregation.Type().Kind()) {
			obj := k.New()
			fill.Fill(obj)
			k.Stamp(obj)
			stored, err := k.Encode(k.Copy(obj))
			require.NoError(t, err, k)
			want, err := k.Decode(stored)
			require.NoError(t, err, k)
			got, err := k.Reread(obj)
			require.NoError(t, err, k)
			if k.StoreJSON { // every read does this, and so does Reread when it decodes
				k.Default(want)
			}
			kind.Settle(want)
			kind.Settle(got)
			require.Equal(t, want, got, "%s with seed %d", k, seed)
		}
	}
}
