package fieldmanager

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/openapi"
)

// TestGeneralIsUpstreams sends the same random writes to the general path and to apimachinery's field manager.
func TestGeneralIsUpstreams(t *testing.T) {
	k := kind.Deployment.Kind()
	m := New(func() []*kind.Kind { return []*kind.Kind{k} })
	upstream := upstreamManager(t, k)
	var seen strings.Builder
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(12) {
			random := rand.New(rand.NewPCG(seed, 1))
			live := k.New()
			for step := range 60 {
				time.Sleep(time.Duration(random.IntN(2)) * time.Second)
				var got, want any
				var err, wantErr error
				configuration := randomConfiguration(random)
				if random.IntN(3) == 0 {
					manager, force := []string{"kubectl", "kubectl", "a", "b"}[random.IntN(4)], random.IntN(4) == 0
					got, err = m.apply(t.Context(), k, "", live, configuration.DeepCopy().Object, manager, force)
					want, wantErr = upstream.Apply(wrap(k, live), configuration, manager, force)
				} else {
					manager, obj := fmt.Sprint("m", random.IntN(20)), randomUpdate(t, random, live.(*appsv1.Deployment), configuration)
					want, wantErr = upstream.Update(wrap(k, live), obj.DeepCopy(), manager)
					got, err = obj, m.update(t.Context(), k, "", live, obj, manager)
				}
				result := outcome(t, got, err)
				require.Equal(t, outcome(t, want, wantErr), result, "seed %d, step %d", seed, step)
				seen.WriteString(result)
				if err == nil {
					live = got.(kind.Instance)
					live.SetUID("1")
				}
			}
		}
	})
	for _, text := range []string{"ancient-changes", "before-first-apply", "with 1 conflict", "conflicts with"} {
		require.True(t, strings.Contains(seen.String(), text), "no write has led to %q", text)
	}
}

func upstreamManager(t *testing.T, k *kind.Kind) *managedfields.FieldManager {
	set, err := kind.NewSet(k)
	require.NoError(t, err)
	types, err := managedfields.NewTypeConverter(openapi.Schemas(set), false)
	require.NoError(t, err)
	scheme := runtime.NewScheme()
	require.NoError(t, appsv1.AddToScheme(scheme))
	gvk := k.GroupVersionKind()
	upstream, err := managedfields.NewDefaultCRDFieldManager(types, scheme, scheme, stamping{scheme}, gvk, gvk.GroupVersion(), "", nil)
	require.NoError(t, err)
	return upstream
}

// stamping creates objects that have their apiVersion and kind.
type stamping struct{ *runtime.Scheme }

func (s stamping) New(gvk schema.GroupVersionKind) (runtime.Object, error) {
	obj, err := s.Scheme.New(gvk)
	if err == nil {
		obj.GetObjectKind().SetGroupVersionKind(gvk)
	}
	return obj, err
}

func randomConfiguration(random *rand.Rand) *unstructured.Unstructured {
	u := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "apps/v1", "kind": "Deployment"}}
	u.SetName("a")
	labels := map[string]string{}
	for range 1 + random.IntN(3) {
		labels[fmt.Sprint("l", random.IntN(4))] = fmt.Sprint(random.IntN(2))
	}
	u.SetLabels(labels)
	if random.IntN(2) == 0 {
		u.Object["spec"] = map[string]any{"replicas": random.Int64N(2)}
	}
	return u
}

// randomUpdate adds a label of its own to live. Some updates are client-side applies, and some clear or spoil the managed fields.
func randomUpdate(t *testing.T, random *rand.Rand, live *appsv1.Deployment, configuration *unstructured.Unstructured) *appsv1.Deployment {
	obj := live.DeepCopy()
	obj.Name = "a"
	metav1.SetMetaDataLabel(&obj.ObjectMeta, fmt.Sprint("own", random.IntN(100)), "x")
	switch n := random.IntN(30); {
	case n == 0:
		obj.ManagedFields = make([]metav1.ManagedFieldsEntry, random.IntN(2))
	case n == 1:
		obj.ManagedFields = []metav1.ManagedFieldsEntry{{Manager: "invalid"}}
	case n < 10:
		text, err := configuration.MarshalJSON()
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(text, obj))
		metav1.SetMetaDataAnnotation(&obj.ObjectMeta, lastAppliedAnnotation, string(text))
	}
	return obj
}

// outcome prints an object, or the status of an error. The causes of a conflict have no order.
func outcome(t *testing.T, obj any, err error) string {
	if status := (*apierrors.StatusError)(nil); errors.As(err, &status) {
		slices.SortFunc(status.ErrStatus.Details.Causes, func(a, b metav1.StatusCause) int {
			return strings.Compare(a.Message+a.Field, b.Message+b.Field)
		})
		obj, err = status.ErrStatus, nil
	}
	require.NoError(t, err)
	text, err := json.Marshal(obj)
	require.NoError(t, err)
	return string(text)
}
