package fake_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	authorizationv1 "k8s.io/api/authorization/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestTheStringDataOfAFixtureOverwritesNothing(t *testing.T) {
	fixture := &corev1.Secret{Namespace: "default", Name: "a", StringData: map[string]string{"k": "old"}}
	c := builder(t, fixture).Build()
	secret := stored(t, c, fixture)
	require.Equal(t, "old", string(secret.Data["k"]))

	secret.Data["k"] = []byte("new")
	require.NoError(t, c.Update(t.Context(), secret))
	require.Equal(t, "new", string(stored(t, c, fixture).Data["k"]))
}

func TestDeleteAllOfNeedsTheNamespaceOfACustomKindThatHasOne(t *testing.T) {
	c := builder(t, site()).Build()
	require.True(t, apierrors.IsMethodNotSupported(c.DeleteAllOf(t.Context(), &Site{})))
	require.NoError(t, c.DeleteAllOf(t.Context(), &Site{}, client.InNamespace("default")))
	require.False(t, exists(t, c, site()))

	global := &Site{Name: "global"}
	c = builder(t, global).Build()
	require.NoError(t, c.DeleteAllOf(t.Context(), &Site{}))
	require.False(t, exists(t, c, global))
}

func TestAnAccessReviewAllowsOnlyMasters(t *testing.T) {
	c := builder(t).Build()
	for group, want := range map[string]bool{"guests": false, "system:masters": true} {
		review := &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{
			User: "ann", Groups: []string{group}, ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: "get", Resource: "secrets"},
		}}
		require.NoError(t, c.Create(t.Context(), review))
		require.Equal(t, want, review.Status.Allowed, group)
	}
}

func TestAWriteThatStoresNothingUsesUpNoUID(t *testing.T) {
	c := builder(t).Build()
	withUID := func(name string) *corev1.ConfigMap {
		return &corev1.ConfigMap{Namespace: "default", Name: name, UID: "u"}
	}
	require.NoError(t, c.Create(t.Context(), withUID("a"), client.DryRunAll))
	require.Error(t, c.Create(t.Context(), withUID("Not_A_Name")))

	first, second := withUID("a"), withUID("b")
	require.NoError(t, c.Create(t.Context(), first))
	require.NoError(t, c.Create(t.Context(), second))
	require.EqualValues(t, "u", first.UID)
	require.NotEqualValues(t, "u", second.UID)
}

func TestALimitOnAnIndexIsNotSilent(t *testing.T) {
	byApp := func(obj client.Object) []string { return []string{obj.GetLabels()["app"]} }
	c := builder(t, pod("a"), pod("b"), pod("c")).WithIndex(&corev1.Pod{}, "app", byApp).Build()
	var list corev1.PodList
	require.NoError(t, c.List(t.Context(), &list, client.MatchingFields{"app": "web"}, client.Limit(2)))
	require.Len(t, list.Items, 2)
	err := c.List(t.Context(), &list, client.MatchingFields{"app": "web"}, client.Limit(2), client.Continue(list.Continue))
	require.ErrorContains(t, err, "not supported by the cache")
}

func TestWritesKeepTheTypeMeta(t *testing.T) {
	typeMeta := metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"}
	m := configMap("a")
	m.TypeMeta = typeMeta
	apply := client.RawPatch(types.ApplyPatchType, []byte(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}`))
	require.NoError(t, builder(t).Build().Patch(t.Context(), m, apply, client.FieldOwner("test")))
	require.Equal(t, typeMeta, m.TypeMeta)

	m = configMap("a")
	m.TypeMeta = typeMeta
	require.NoError(t, builder(t, m).Strict().Build().Update(t.Context(), m))
	require.Equal(t, typeMeta, m.TypeMeta)
}

func TestTheScaleOfAFixtureWithoutReplicasIsOne(t *testing.T) {
	var scale autoscalingv1.Scale
	require.NoError(t, builder(t, deployment()).Build().SubResource("scale").Get(t.Context(), deployment(), &scale))
	require.EqualValues(t, 1, scale.Spec.Replicas)
}

func TestStrictRejectsAMisspelledKind(t *testing.T) {
	const manifest = `{apiVersion: apps/v1, kind: Deploymnet, metadata: {name: a, namespace: default}}`
	require.NoError(t, builder(t).Build().Create(t.Context(), object(t, manifest)))
	require.True(t, meta.IsNoMatchError(builder(t).Strict().Build().Create(t.Context(), object(t, manifest))))
	require.NoError(t, builder(t).Strict().Build().Create(t.Context(), site()))
}

func TestAMisspelledFieldOfACRDIsAnError(t *testing.T) {
	good, err := os.ReadFile("testdata/crds/sites.yaml")
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "crd.yaml")
	require.NoError(t, os.WriteFile(file, bytes.Replace(good, []byte("-validations"), []byte("-validation"), 1), 0o600))
	defer func() { require.Contains(t, fmt.Sprint(recover()), "x-kubernetes-validation") }()
	builder(t).WithCRDs(file).Build()
}

func TestANilContextIsAccepted(t *testing.T) {
	var ctx context.Context
	require.NoError(t, builder(t).Build().Create(ctx, configMap("a")))
}
