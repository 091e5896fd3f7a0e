package apiserver_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Controllers adopt revisions by updates and release them by merge patches, whatever the form of their data.
func TestRevisionWithUnsortedDataCanBeRelabeled(t *testing.T) {
	s, c := startBuiltin(t)
	ctx, revisions := t.Context(), client.For(c, kind.ControllerRevision)
	_, err := client.Apply(ctx, c, s.Kinds(), []byte(manifest))
	require.NoError(t, err)
	const data = `{"b": 1, "a": 2}`
	_, err = revisions.Create(ctx, &appsv1.ControllerRevision{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "r"}, Data: runtime.RawExtension{Raw: []byte(data)}})
	require.NoError(t, err)

	label := []byte(`{"metadata":{"labels":{"a":"b"}}}`)
	_, err = revisions.Patch(ctx, "shop", "r", types.StrategicMergePatchType, label)
	require.ErrorContains(t, err, `data: Invalid value: {"a":2,"b":1}: field is immutable`)
	_, err = revisions.Patch(ctx, "shop", "r", types.MergePatchType, label)
	require.NoError(t, err)
	r, err := revisions.Mutate(ctx, "shop", "r", func(r *appsv1.ControllerRevision) error { r.Labels["c"] = "d"; return nil })
	require.NoError(t, err)
	require.Equal(t, map[string]string{"a": "b", "c": "d"}, r.Labels)
	require.Equal(t, data, string(r.Data.Raw))
}
