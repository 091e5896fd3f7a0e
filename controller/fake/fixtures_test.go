package fake_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1beta1 "k8s.io/api/policy/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/controller/fake"
	"github.com/keelson-dev/keelson/controller/internal/gated"
)

func TestFixturesAreStoredAsTheyAre(t *testing.T) {
	past := metav1.NewTime(time.Unix(1e9, 0))
	first, second := service("a"), service("b")
	first.Spec.ClusterIP, second.Spec.ClusterIP = "192.0.2.1", "192.0.2.1"
	first.Spec.ClusterIPs, second.Spec.ClusterIPs = []string{"192.0.2.1"}, []string{"192.0.2.1"}
	fixtures := []client.Object{
		first, second, &corev1.Pod{},
		&corev1.Pod{Name: "Not_A_Name", Status: corev1.PodStatus{Phase: "Unheard"}},
		&corev1.Secret{Namespace: "nowhere", Name: "a", Data: map[string][]byte{"not a key": nil}},
		&Site{
			Name: "a", UID: "u", ResourceVersion: "5", Generation: 3, CreationTimestamp: past, DeletionTimestamp: &past,
			Finalizers: []string{"hold"}, Status: SiteStatus{Phase: "Ready"},
		},
		object(t, `{apiVersion: other.example.com/v1, kind: Unknown, metadata: {name: a}, spec: {size: 1}}`),
	}

	c := builder(t, fixtures...).WithStatusSubresource(&Site{}).Build()
	for _, fixture := range fixtures {
		require.Equal(t, fixture, stored(t, c, fixture))
		require.NotEmpty(t, fixture.GetResourceVersion())
	}
}

// The pipeline otherwise sees only stored objects that were valid once.
func TestEmptyFixturesOfAllKindsCanBeWritten(t *testing.T) {
	for _, k := range builtin.Kinds() {
		if !k.Serves("update") || gated.Unserved(k.GroupVersionResource()) {
			continue
		}
		t.Run(k.APIVersion()+"/"+k.Name, func(t *testing.T) {
			obj := k.New().(client.Object)
			obj.SetName("a")
			c := fake.NewClientBuilder().WithObjects(obj).Build()

			obj.SetOwnerReferences([]metav1.OwnerReference{{Name: "owner"}})
			require.NoError(t, c.Update(t.Context(), obj))
			require.Len(t, stored(t, c, obj).GetOwnerReferences(), 1)
			require.Zero(t, obj.GetGeneration(), "defaults are no change")
			if k.Status {
				require.NoError(t, c.Status().Update(t.Context(), obj))
			}
			require.NoError(t, c.Delete(t.Context(), obj))
			require.False(t, exists(t, c, obj))
		})
	}
}

func TestStrictFixturesHaveAnIdentity(t *testing.T) {
	d := deployment()
	c := builder(t, d).Strict().Build()
	require.NotEmpty(t, d.UID)
	require.Equal(t, d.ObjectMeta, stored(t, c, d).ObjectMeta)

	d.Spec.Paused = true
	require.NoError(t, c.Update(t.Context(), d))
	require.EqualValues(t, 2, d.Generation)
}

func TestListsAreFixtures(t *testing.T) {
	list := &corev1.ConfigMapList{Items: []corev1.ConfigMap{*configMap("a")}}
	require.True(t, exists(t, fake.NewClientBuilder().WithLists(list).Build(), configMap("a")))
	require.True(t, exists(t, fake.NewFakeClient(list, configMap("b")), configMap("b")))
}

func TestBuildRejectsBadInput(t *testing.T) {
	used := builder(t)
	used.Build()
	byName := func(obj client.Object) []string { return []string{obj.GetName()} }
	for want, b := range map[string]*fake.ClientBuilder{
		"it was called before":                 used,
		`configmaps "a" already exists`:        builder(t, configMap("a"), configMap("a")),
		"no kind is registered":                fake.NewClientBuilder().WithObjects(site()),
		`no matches for kind`:                  builder(t, &policyv1beta1.PodDisruptionBudget{Name: "a"}),
		"managedFields":                        builder(t, &corev1.Node{Name: "a", ManagedFields: []metav1.ManagedFieldsEntry{{}}}),
		"WithObjectTracker is not supported":   builder(t).WithObjectTracker(clienttesting.NewObjectTracker(nil, nil)),
		"indexer conflict":                     builder(t).WithIndex(&Site{}, "f", byName).WithIndex(&Site{}, "f", byName),
		"WithCRDs: stat testdata/missing":      builder(t).WithCRDs("testdata/missing"),
		"testdata has no CustomResource":       builder(t).WithCRDs("testdata"),
		`"sites.example.com" already exists`:   builder(t).WithCRDs("testdata/crds", "testdata/crds/sites.yaml"),
		"WithoutValidation: no kind is regist": fake.NewClientBuilder().WithoutValidation(site()),
	} {
		require.ErrorContains(t, buildError(b), want)
	}
}

func buildError(b *fake.ClientBuilder) (err error) {
	defer func() { err, _ = recover().(error) }()
	b.Build()
	return nil
}
