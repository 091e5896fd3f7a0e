package fake_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	corev1ac "k8s.io/client-go/applyconfigurations/core/v1"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/keelson-dev/keelson/controller/fake"
)

func TestList(t *testing.T) {
	a, b, c := pod("a"), pod("b"), pod("c")
	b.Spec.NodeName, c.Spec.NodeName, c.Namespace = "n", "n", ""
	b.Spec.Containers[0].Image, c.Spec.Containers[0].Image, c.Labels["app"] = "web:2", "web:2", "not valid"
	image := func(obj client.Object) []string { return []string{obj.(*corev1.Pod).Spec.Containers[0].Image} }
	pods := builder(t, a, b, c).WithIndex(&corev1.Pod{}, "image", image).Build()

	for name, test := range map[string]struct {
		opts []client.ListOption
		want string
	}{
		"all":                 {want: "abc"},
		"a namespace":         {opts: []client.ListOption{client.InNamespace("default")}, want: "ab"},
		"a label":             {opts: []client.ListOption{client.MatchingLabels{"app": "web"}}, want: "ab"},
		"an invalid label":    {opts: []client.ListOption{client.MatchingLabels{"app": "not valid"}}, want: "c"},
		"nothing":             {opts: []client.ListOption{&client.ListOptions{LabelSelector: labels.Nothing()}}},
		"a server's field":    {opts: []client.ListOption{client.MatchingFields{"spec.nodeName": "n"}}, want: "bc"},
		"an index":            {opts: []client.ListOption{client.MatchingFields{"image": "web:2"}}, want: "bc"},
		"an index and a name": {opts: []client.ListOption{client.MatchingFields{"image": "web:2", "metadata.name": "c"}}, want: "c"},
		"an index and limit":  {opts: []client.ListOption{client.MatchingFields{"image": "web:2"}, client.Limit(1)}, want: "b"},
	} {
		list, got := &corev1.PodList{Items: []corev1.Pod{*pod("stale")}}, ""
		require.NoError(t, pods.List(t.Context(), list, test.opts...), name)
		for _, p := range list.Items {
			got += p.Name
			require.Equal(t, map[string]*corev1.Pod{"a": a, "b": b, "c": c}[p.Name], &p)
		}
		require.Equal(t, test.want, got, name)
	}
	require.ErrorContains(t, pods.List(t.Context(), &corev1.PodList{}, client.MatchingFields{"owner": "a"}), "WithIndex")
}

func TestUntypedObjectsKeepTheirKind(t *testing.T) {
	c, gvk := builder(t, pod("a")).Build(), corev1.SchemeGroupVersion.WithKind("Pod")
	partials, untyped := &metav1.PartialObjectMetadataList{}, &unstructured.UnstructuredList{}
	for _, list := range []client.ObjectList{partials, untyped} {
		list.GetObjectKind().SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("PodList"))
		require.NoError(t, c.List(t.Context(), list))
	}

	for i, obj := range []client.Object{&partials.Items[0], &untyped.Items[0]} {
		before := obj.DeepCopyObject().(client.Object)
		obj.SetLabels(map[string]string{"step": fmt.Sprint(i)})
		require.NoError(t, c.Patch(t.Context(), obj, client.MergeFrom(before)))
		require.Equal(t, gvk, obj.GetObjectKind().GroupVersionKind())
		require.Equal(t, obj.GetLabels(), stored(t, c, pod("a")).Labels)
	}
	require.ErrorContains(t, c.Update(t.Context(), &partials.Items[0]), "only its metadata")
}

func TestVersionsArePreconditions(t *testing.T) {
	for _, b := range []*fake.ClientBuilder{builder(t), builder(t).WithGlobalResourceVersionCounter()} {
		stale := configMap("a")
		c := b.WithObjects(stale).Build()
		fresh := stale.DeepCopy()
		fresh.Data = map[string]string{"k": "v"}
		require.NoError(t, c.Update(t.Context(), fresh, client.DryRunAll))
		require.Equal(t, stale.ResourceVersion, fresh.ResourceVersion)
		require.NoError(t, c.Update(t.Context(), fresh))

		locked := client.MergeFromWithOptions(stale, client.MergeFromWithOptimisticLock{})
		require.True(t, apierrors.IsConflict(c.Update(t.Context(), stale)))
		require.True(t, apierrors.IsConflict(c.Patch(t.Context(), stale, locked)))
		require.True(t, apierrors.IsConflict(c.Delete(t.Context(), stale, client.Preconditions{ResourceVersion: &stale.ResourceVersion})))
		require.NoError(t, c.Delete(t.Context(), fresh, client.Preconditions{ResourceVersion: &fresh.ResourceVersion}))
	}
}

func TestApply(t *testing.T) {
	c := builder(t).WithReturnManagedFields().Build()
	config := func(value string) *corev1ac.ConfigMapApplyConfiguration {
		return corev1ac.ConfigMap("a", "default").WithData(map[string]string{"k": value})
	}
	first := config("1")
	require.NoError(t, c.Apply(t.Context(), first, client.FieldOwner("first")))
	require.Equal(t, "ConfigMap", *first.Kind)
	require.NotEmpty(t, *first.UID)

	require.True(t, apierrors.IsConflict(c.Apply(t.Context(), config("2"), client.FieldOwner("second"))))
	require.NoError(t, c.Apply(t.Context(), config("2"), client.FieldOwner("second"), client.ForceOwnership))
	require.Equal(t, "second", stored(t, c, configMap("a")).ManagedFields[0].Manager)
}

func TestRulesAcrossKinds(t *testing.T) {
	running := pod("a")
	running.Status = corev1.PodStatus{Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: "True"}}}
	budget := &policyv1.PodDisruptionBudget{Namespace: "default", Name: "web", Spec: policyv1.PodDisruptionBudgetSpec{
		Selector: &metav1.LabelSelector{MatchLabels: running.Labels},
	}}
	account := &corev1.ServiceAccount{Namespace: "default", Name: "a"}
	c := builder(t, running, budget, account).Build()

	require.True(t, apierrors.IsTooManyRequests(c.SubResource("eviction").Create(t.Context(), running, &policyv1.Eviction{})))
	budget.Status.DisruptionsAllowed = 1
	require.NoError(t, c.Status().Update(t.Context(), budget))
	require.NoError(t, c.SubResource("eviction").Create(t.Context(), running, &policyv1.Eviction{}))
	require.False(t, exists(t, c, running))
	require.Zero(t, stored(t, c, budget).Status.DisruptionsAllowed)

	first, second := service("a"), service("b")
	require.NoError(t, c.Create(t.Context(), first))
	second.Spec.ClusterIP = first.Spec.ClusterIP
	require.ErrorContains(t, c.Create(t.Context(), second), "already allocated")

	request := &authenticationv1.TokenRequest{}
	require.NoError(t, c.SubResource("token").Create(t.Context(), account, request))
	require.NotEmpty(t, request.Status.Token)

	review := &authorizationv1.SelfSubjectAccessReview{}
	review.Spec.ResourceAttributes = &authorizationv1.ResourceAttributes{Verb: "get", Resource: "pods"}
	require.NoError(t, c.Create(t.Context(), review))
	require.True(t, review.Status.Allowed)
}

func TestInterceptorsAndAddIndex(t *testing.T) {
	injected := errors.New("injected")
	c := builder(t, configMap("a"), configMap("b")).WithInterceptorFuncs(interceptor.Funcs{
		Delete: func(context.Context, client.WithWatch, client.Object, ...client.DeleteOption) error { return injected },
	}).Build()
	require.ErrorIs(t, c.Delete(t.Context(), configMap("a")), injected)

	byName := func(obj client.Object) []string { return []string{obj.GetName()} }
	require.NoError(t, fake.AddIndex(c, &corev1.ConfigMap{}, "name", byName))
	var list corev1.ConfigMapList
	require.NoError(t, c.List(t.Context(), &list, client.MatchingFields{"name": "a"}))
	require.Len(t, list.Items, 1)
	require.ErrorContains(t, fake.AddIndex(client.NewDryRunClient(c), &corev1.ConfigMap{}, "name", byName), "want the result of")
}

func TestRESTConfigSharesTheState(t *testing.T) {
	c := builder(t).Build()
	cfg, err := fake.RESTConfig(c)
	require.NoError(t, err)
	resource := schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: "sites"}
	sites := dynamic.NewForConfigOrDie(cfg).Resource(resource).Namespace("default")
	w, err := sites.Watch(t.Context(), metav1.ListOptions{})
	require.NoError(t, err)
	defer w.Stop()

	s := site()
	require.NoError(t, c.Create(t.Context(), s))
	seen := (<-w.ResultChan()).Object.(*unstructured.Unstructured)
	require.Equal(t, s.ResourceVersion, seen.GetResourceVersion())
	seen.SetLabels(map[string]string{"by": "client-go"})
	_, err = sites.Update(t.Context(), seen, metav1.UpdateOptions{})
	require.NoError(t, err)
	require.Equal(t, seen.GetLabels(), stored(t, c, s).Labels)
}

func TestACanceledContextChangesNothing(t *testing.T) {
	c := builder(t).Build()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, c.Create(ctx, configMap("a")), context.Canceled)
	require.False(t, exists(t, c, configMap("a")))
}

func TestConcurrentUse(t *testing.T) {
	const writers = 8
	c := builder(t, site()).Build()
	var group sync.WaitGroup
	for i := range writers {
		own := object(t, fmt.Sprintf(`{apiVersion: example.com/v1, kind: Kind%d, metadata: {name: a%d}}`, i/2, i))
		group.Go(func() {
			assert.NoError(t, c.Create(t.Context(), own))
			for {
				s := site()
				assert.NoError(t, c.Get(t.Context(), client.ObjectKeyFromObject(s), s))
				s.Spec.Replicas++
				if err := c.Update(t.Context(), s); !apierrors.IsConflict(err) {
					assert.NoError(t, err)
					return
				}
			}
		})
	}
	group.Wait()
	require.Equal(t, writers, stored(t, c, site()).Spec.Replicas)
}

// use writes, lists and watches. It leaves an event unread, which must not keep a goroutine.
func use(t *testing.T, c client.WithWatch, name string) {
	w, err := c.Watch(t.Context(), &corev1.ServiceList{}, client.MatchingFields{"metadata.name": name})
	require.NoError(t, err)
	defer w.Stop()

	s := service(name)
	require.NoError(t, c.Create(t.Context(), s))
	require.Equal(t, watch.Event{Type: watch.Added, Object: s}, <-w.ResultChan())
	require.NoError(t, c.List(t.Context(), &corev1.ServiceList{}))
	require.NoError(t, c.Create(t.Context(), &Site{Name: name}))
	require.NoError(t, c.DeleteAllOf(t.Context(), s, client.InNamespace("default")))
}

func TestBubbles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := builder(t).Build()
		time.Sleep(365 * 24 * time.Hour)
		use(t, c, "a")
		created := configMap("a")
		require.NoError(t, c.Create(t.Context(), created))
		require.True(t, created.CreationTimestamp.Time.Equal(time.Now()))
	})

	c := builder(t).Build()
	synctest.Test(t, func(t *testing.T) { use(t, c, "a") })
	synctest.Test(t, func(t *testing.T) { use(t, c, "b") })
	use(t, c, "c")
}

func BenchmarkBuild(b *testing.B) {
	for b.Loop() {
		fake.NewClientBuilder().WithObjects(configMap("a"), deployment()).Build()
	}
}
