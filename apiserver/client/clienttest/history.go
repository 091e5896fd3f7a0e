package clienttest

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// history is for clients that are client.Historians.
func history(t *testing.T, f *fixture) {
	if _, ok := f.client.(client.Historian); !ok {
		t.Skip("the client is no client.Historian")
	}
	_, err := f.maps.Create(t.Context(), f.configMap("a", "k", "v"), client.ManagedBy("ann"))
	require.NoError(t, err)
	changed, err := f.maps.Mutate(t.Context(), f.ns, "a", func(m *corev1.ConfigMap) error { m.Data["k"] = "w"; return nil }, client.ManagedBy("bob"))
	require.NoError(t, err)
	require.NoError(t, f.maps.Delete(t.Context(), f.ns, "a"))
	versions, err := f.maps.History(t.Context(), f.ns, "a")
	require.NoError(t, err)
	require.Len(t, versions, 3)
	require.Nil(t, versions[0].Object)
	require.True(t, equality.Semantic.DeepEqual(changed, versions[1].Object), "%v", versions[1].Object) // times may be of other zones
	require.Equal(t, changed.ResourceVersion, client.FormatRevision(versions[1].Revision))
	require.Equal(t, "bob", versions[1].Writers[0].Manager)
	require.JSONEq(t, `{"f:data": {"f:k": {}}}`, versions[1].Writers[0].FieldsV1.GetRawString())
	require.Equal(t, "ann", versions[2].Writers[0].Manager)
	_, err = f.maps.History(t.Context(), f.ns, "none")
	require.True(t, apierrors.IsNotFound(err), "%v", err)
}
