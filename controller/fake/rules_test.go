package fake_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestLenientRules checks that each rule holds by default, and that Strict removes it.
func TestLenientRules(t *testing.T) {
	past := metav1.NewTime(time.Unix(1e9, 0))
	type check = func(t *testing.T, c client.Client) bool
	accepts := func(obj client.Object) check {
		return func(t *testing.T, c client.Client) bool {
			return c.Create(t.Context(), obj.DeepCopyObject().(client.Object)) == nil
		}
	}
	deletes := func(obj client.Object, opts ...client.DeleteOption) check {
		return func(t *testing.T, c client.Client) bool {
			obj := obj.DeepCopyObject().(client.Object)
			require.NoError(t, c.Create(t.Context(), obj))
			require.NoError(t, c.Delete(t.Context(), obj, opts...))
			return !exists(t, c, obj)
		}
	}
	scheduled, prioritized, addressed := pod("a"), pod("a"), service("a")
	scheduled.Spec.NodeName, prioritized.Spec.PriorityClassName, addressed.Spec.ClusterIP = "n", "high", "192.0.2.7"
	job := &batchv1.Job{Namespace: "default", Name: "a", Spec: batchv1.JobSpec{Template: deployment().Spec.Template}}
	job.Spec.Template.Spec.RestartPolicy = corev1.RestartPolicyNever

	for name, holds := range map[string]check{
		"a fixture is read without defaults": func(t *testing.T, c client.Client) bool {
			return stored(t, c, deployment()).Spec.Replicas == nil
		},
		"a fixture may stay invalid": func(t *testing.T, c client.Client) bool {
			d := stored(t, c, &appsv1.Deployment{Namespace: "default", Name: "invalid"})
			d.Labels["tier"] = "web"
			return c.Update(t.Context(), d) == nil
		},
		"a create makes up metadata": func(t *testing.T, c client.Client) bool {
			s := &Site{Namespace: "default", Name: "a", UID: "made-up", Generation: 7, CreationTimestamp: past}
			require.NoError(t, c.Create(t.Context(), s))
			return s.UID == "made-up" && s.Generation == 7 && s.CreationTimestamp.Equal(&past)
		},
		"an update makes up metadata": func(t *testing.T, c client.Client) bool {
			s := site()
			require.NoError(t, c.Create(t.Context(), s))
			s.UID, s.Generation, s.CreationTimestamp, s.Spec.Replicas = "made-up", 7, past, 2
			return c.Update(t.Context(), s) == nil && s.UID == "made-up" && s.Generation == 7 && s.CreationTimestamp.Equal(&past)
		},
		"a cluster IP is made up": accepts(addressed),
		"an owner reference is incomplete": accepts(&corev1.ConfigMap{
			Namespace: "default", Name: "a", OwnerReferences: []metav1.OwnerReference{{Name: "owner"}},
		}),
		"a namespace does not exist": accepts(&corev1.Pod{Namespace: "other", Name: "a", Spec: pod("a").Spec}),
		"a namespace is empty":       accepts(&corev1.ConfigMap{Name: "a"}),
		"a class does not exist":     accepts(prioritized),
		"versions count for each object": func(t *testing.T, c client.Client) bool {
			created, d := configMap("a"), stored(t, c, deployment())
			before := d.ResourceVersion
			d.Spec.Paused = true
			require.NoError(t, c.Create(t.Context(), created))
			require.NoError(t, c.Update(t.Context(), d))
			return created.ResourceVersion == "1" && before == "999" && d.ResourceVersion == "1000"
		},
		"a status does not count for the generation": func(t *testing.T, c client.Client) bool {
			s := site()
			require.NoError(t, c.Create(t.Context(), s))
			s.Status.Phase = "Ready"
			require.NoError(t, c.Update(t.Context(), s))
			return s.Generation == 1
		},
		"managed fields are hidden": func(t *testing.T, c client.Client) bool {
			s := service("a")
			require.NoError(t, c.Create(t.Context(), s))
			return s.ManagedFields == nil
		},
		"a node gets no taint": func(t *testing.T, c client.Client) bool {
			n := &corev1.Node{Name: "a"}
			require.NoError(t, c.Create(t.Context(), n))
			return n.Spec.Taints == nil
		},
		"a pod goes at once":         deletes(scheduled),
		"a namespace goes at once":   deletes(&corev1.Namespace{Name: "a"}),
		"a job goes at once":         deletes(job),
		"a policy adds no finalizer": deletes(configMap("a"), client.PropagationPolicy(metav1.DeletePropagationForeground)),
		"a claim goes at once": deletes(object(t, `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {namespace: default, name: a},
			spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`)),
	} {
		t.Run(name, func(t *testing.T) {
			invalid := &appsv1.Deployment{Namespace: "default", Name: "invalid", Labels: map[string]string{"team": "a b"}}
			require.True(t, holds(t, builder(t, deployment(), invalid.DeepCopy()).Build()), "by default")
			require.False(t, holds(t, builder(t, deployment(), invalid.DeepCopy()).Strict().Build()), "with Strict")
		})
	}
}

func TestAKnownUIDIsAPrecondition(t *testing.T) {
	c := builder(t).Build()
	first := configMap("a")
	require.NoError(t, c.Create(t.Context(), first))
	require.NoError(t, c.Delete(t.Context(), first))

	second := first.DeepCopy()
	second.ResourceVersion = ""
	require.NoError(t, c.Create(t.Context(), second))
	require.NotEqual(t, first.UID, second.UID)
	require.True(t, apierrors.IsConflict(c.Update(t.Context(), first)))
}

func TestOnlyAFixturesOwnErrorsAreExcused(t *testing.T) {
	fixture := &appsv1.Deployment{Namespace: "default", Name: "web", Labels: map[string]string{"team": "a b"}}
	c := builder(t, fixture).Build()
	for want, change := range map[string]func(*appsv1.Deployment){
		"spec.replicas": func(d *appsv1.Deployment) { d.Spec.Replicas = new(int32(-1)) },
		`"c d"`:         func(d *appsv1.Deployment) { d.Labels["team"] = "c d" },
	} {
		d := stored(t, c, fixture)
		change(d)
		err := c.Update(t.Context(), d)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "spec.selector")
	}

	fixture.Labels["tier"] = "web"
	require.NoError(t, c.Update(t.Context(), fixture))
}

func TestFinalizersStillHoldADeletion(t *testing.T) {
	for _, obj := range []client.Object{&corev1.Namespace{Name: "a"}, pod("a"), site()} {
		c := builder(t).Build()
		obj.SetFinalizers([]string{"example.com/hold"})
		require.NoError(t, c.Create(t.Context(), obj))
		require.NoError(t, c.Delete(t.Context(), obj))

		obj = stored(t, c, obj)
		obj.SetFinalizers([]string{"example.com/hold", "example.com/late"})
		require.ErrorContains(t, c.Update(t.Context(), obj), "no new finalizers can be added")
		obj.SetFinalizers(nil)
		require.NoError(t, c.Update(t.Context(), obj))
		require.False(t, exists(t, c, obj), "%T", obj)
	}
}

func TestRejectionsNameAWaiverThatWorks(t *testing.T) {
	const advice = "(a real API server would reject this too; to allow it in a test, pass a %s to the fake builder's WithoutValidation)"
	restricted := &corev1.Namespace{Name: "default", Labels: map[string]string{"pod-security.kubernetes.io/enforce": "restricted"}}
	badPort := service("a")
	badPort.Spec.Type, badPort.Spec.Ports[0].NodePort = corev1.ServiceTypeNodePort, 80

	for kind, obj := range map[string]client.Object{
		"Deployment": &appsv1.Deployment{Namespace: "default", Name: "a"},
		"Site":       &Site{Namespace: "default", Name: "a", Spec: SiteSpec{Replicas: -1}},
		"Service":    badPort,
		"Pod":        pod("a"),
	} {
		t.Run(kind, func(t *testing.T) {
			create := func(waived ...client.Object) error {
				c := builder(t, restricted).WithCRDs("testdata/crds").WithoutValidation(waived...).Build()
				return c.Create(t.Context(), obj.DeepCopyObject().(client.Object))
			}
			err := create(&corev1.Secret{})
			require.IsType(t, &apierrors.StatusError{}, err)
			require.ErrorContains(t, err, strings.Replace(advice, "%s", kind, 1))
			require.NoError(t, create(obj))
			require.NoError(t, create())
		})
	}
}

func TestExpressionsOfPoliciesMustCompile(t *testing.T) {
	policy := func(expression string) client.Object {
		return object(t, `{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: a}, spec: {
			matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]},
			validations: [{expression: "`+expression+`"}]}}`)
	}
	c := builder(t).Build()
	require.ErrorContains(t, c.Create(t.Context(), policy("unknown > 1")), "undeclared reference")
	require.NoError(t, c.Create(t.Context(), policy("true")))
}

func TestRejectionsThatNoWaiverCovers(t *testing.T) {
	c := builder(t, site()).WithoutValidation().Build()
	for name, err := range map[string]error{
		"no name":               c.Create(t.Context(), configMap("")),
		"no resourceVersion":    c.Update(t.Context(), site()),
		"a strategic patch":     c.Patch(t.Context(), site(), client.StrategicMergeFrom(site())),
		"all of all namespaces": c.DeleteAllOf(t.Context(), &corev1.Pod{}),
	} {
		require.ErrorContains(t, err, "(a real API server would reject this too)", name)
	}
	require.EqualError(t, c.Create(t.Context(), site()), `sites.example.com "shop" already exists`)
	require.EqualError(t, c.Delete(t.Context(), pod("a")), `pods "a" not found`)
}
