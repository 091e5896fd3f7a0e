package clienttest

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// neighbor returns a fixture with the same client and another namespace.
func (f *fixture) neighbor(t *testing.T) *fixture {
	ns := kind.Namespace.New()
	ns.Name = f.ns + "-neighbor"
	_, err := client.For(f.client, kind.Namespace).Create(t.Context(), ns)
	require.NoError(t, err)
	return &fixture{client: f.client, maps: f.maps, ns: ns.Name}
}

func listScope(t *testing.T, f *fixture) {
	f.neighbor(t).create(t, "elsewhere")
	f.create(t, "a")
	first, err := f.maps.List(t.Context(), client.InNamespace(f.ns))
	require.NoError(t, err)
	require.Len(t, first.Items, 1, "only the objects of the namespace")

	f.create(t, "b")
	past, err := f.maps.List(t.Context(), client.InNamespace(f.ns), client.AtRevision(first.Revision))
	require.NoError(t, err)
	require.Len(t, past.Items, 1, "only the objects of the revision")
}

func watchScope(t *testing.T, f *fixture) {
	neighbor := f.neighbor(t)
	f.create(t, "a")
	page, err := f.maps.List(t.Context(), client.InNamespace(f.ns))
	require.NoError(t, err)
	neighbor.create(t, "a")
	f.create(t, "b")
	f.set(t, "a", "color", "red")

	// The first event must be from the past, in the namespace and with the name.
	w := f.watch(t, client.FromRevision(page.Revision), client.Fields(fields.OneTermEqualSelector("metadata.name", "a")))
	expect(t, w, client.Modified, "a")
}

func dryChanges(t *testing.T, f *fixture) {
	written := f.create(t, "a", "k", "v")
	_, err := f.maps.Update(t.Context(), f.configMap("a", "k", "updated"), client.DryRun())
	require.NoError(t, err)
	_, err = f.maps.Patch(t.Context(), f.ns, "a", types.MergePatchType, []byte(`{"data":{"k":"patched"}}`), client.DryRun())
	require.NoError(t, err)
	require.NoError(t, f.maps.DeleteAll(t.Context(), client.InNamespace(f.ns), client.DryRun()))

	read, err := f.maps.Get(t.Context(), f.ns, "a")
	require.NoError(t, err)
	require.Equal(t, written.Data, read.Data)
}

func fieldValidation(t *testing.T, f *fixture) {
	f.create(t, "a")
	patch := func(validation string) error {
		_, err := f.maps.Patch(t.Context(), f.ns, "a", types.MergePatchType, []byte(`{"unknown":1}`),
			func(r *client.Request) { r.FieldValidation = validation })
		return err
	}
	require.Error(t, patch(metav1.FieldValidationStrict))
	require.NoError(t, patch(metav1.FieldValidationIgnore))
}

func outcomes(t *testing.T, f *fixture) {
	do := func(req client.Request) *client.Response {
		req.Kind, req.Namespace = kind.ConfigMap.Kind(), f.ns
		res, err := f.client.Do(t.Context(), &req)
		require.NoError(t, err)
		return res
	}
	apply := client.Request{
		Verb: client.Patch, Name: "a", PatchType: types.ApplyPatchType, FieldManager: "suite",
		PatchData: []byte(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}`),
	}
	require.True(t, do(apply).Created)
	require.False(t, do(apply).Created)
	require.True(t, do(client.Request{Verb: client.Delete, Name: "a"}).Deleted)

	f.create(t, "b")
	foreground := metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationForeground)}
	marked := do(client.Request{Verb: client.Delete, Name: "b", Delete: foreground})
	require.False(t, marked.Deleted, "a deletion in the foreground waits for the dependents")
	require.Contains(t, marked.Object.GetFinalizers(), metav1.FinalizerDeleteDependents)
}
