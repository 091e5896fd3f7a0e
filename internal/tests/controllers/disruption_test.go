package controllers_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/disruption"
)

type fleet = kind.Object[struct {
	Replicas int32 `json:"replicas"`
}, struct{}]

var fleets = kind.Must(kind.Define[struct {
	Replicas int32 `json:"replicas"`
}, struct{}]("example.com/v1", "Fleet")).With(kind.Strategy{Scale: &kind.Scale{
	Get: func(obj kind.Instance) autoscalingv1.Scale {
		return autoscalingv1.Scale{Spec: autoscalingv1.ScaleSpec{Replicas: obj.(*fleet).Spec.Replicas}}
	},
	Set: func(obj kind.Instance, replicas int32) { obj.(*fleet).Spec.Replicas = replicas },
}})

func startDisruption(t *testing.T) *controllertest.ControlPlane {
	cp := controllertest.New(t, controllertest.Timeout(24*time.Hour), controllertest.Kinds(fleets.Kind()))
	require.NoError(t, disruption.New(cp.Manager, disruption.Config{Server: cp.Server}))
	cp.Start()
	return cp
}

// budgetedPod creates a pod with an owner, given as "Kind/name", or without one.
func budgetedPod(cp *controllertest.ControlPlane, name, owner string, ready corev1.ConditionStatus) {
	text := fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: %s, labels: {app: web}}\nspec: {nodeName: node, containers: [{name: c, image: i}]}", name)
	cp.Apply(text)
	if owner != "" {
		set := controllertest.Get(cp, kind.ReplicaSet, "default", owner)
		controllertest.Mutate(cp, kind.Pod, "default", name, func(p *corev1.Pod) {
			p.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(set, kind.ReplicaSet.Kind().GroupVersionKind())}
		})
	}
	setReady(cp, name, ready)
}

func setReady(cp *controllertest.ControlPlane, name string, ready corev1.ConditionStatus) {
	controllertest.MutateStatus(cp, kind.Pod, "default", name, func(p *corev1.Pod) {
		p.Status.Phase, p.Status.Conditions = corev1.PodRunning, []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}
	})
}

// budgetStatus returns "expected pods, wanted healthy, healthy, allowed".
func budgetStatus(cp *controllertest.ControlPlane) string {
	cp.Idle()
	s := controllertest.Get(cp, kind.PodDisruptionBudget, "default", "web").Status
	return fmt.Sprintf("%d %d %d %d", s.ExpectedPods, s.DesiredHealthy, s.CurrentHealthy, s.DisruptionsAllowed)
}

func budget(cp *controllertest.ControlPlane, spec string) {
	cp.Apply("apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {name: web}\nspec: {selector: {matchLabels: {app: web}}, " + spec + "}")
}

func evict(cp *controllertest.ControlPlane, name string) error {
	_, err := cp.Client.Do(cp.Context(), &client.Request{
		Verb: client.Create, Kind: kind.Pod.Kind(), Subresource: "eviction", Namespace: "default", Name: name,
		Object: &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "default"}},
	})
	return err
}

func TestDisruptionNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startDisruption(t)
		budget(cp, "minAvailable: 1")
		require.Equal(t, "0 1 0 0", budgetStatus(cp))
		budgetedPod(cp, "a", "", corev1.ConditionTrue)
		budgetedPod(cp, "b", "", corev1.ConditionTrue)
		budgetedPod(cp, "c", "", corev1.ConditionFalse)
		require.Equal(t, "3 1 2 1", budgetStatus(cp))
		require.NoError(t, evict(cp, "a"))
		err := evict(cp, "b")
		require.True(t, apierrors.IsTooManyRequests(err), "%v", err)
		setReady(cp, "c", corev1.ConditionTrue)
		budgetStatus(cp)
		require.NoError(t, evict(cp, "b"), "another is healthy now")
		require.Equal(t, "1", budgetStatus(cp)[4:5])
	})
}

func TestDisruptionOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startDisruption(t)
		cp.Apply(`apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: web}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: i}]}}`)
		budget(cp, "maxUnavailable: 25%")
		budgetedPod(cp, "a", "web", corev1.ConditionTrue)
		budgetedPod(cp, "b", "web", corev1.ConditionTrue)
		budgetedPod(cp, "c", "web", corev1.ConditionTrue)
		require.Equal(t, "4 3 3 0", budgetStatus(cp), "one of four is missing already")
		budgetedPod(cp, "free", "", corev1.ConditionTrue)
		require.Equal(t, "4 3 4 1", budgetStatus(cp))
		controllertest.Mutate(cp, kind.PodDisruptionBudget, "default", "web", func(b *policyv1.PodDisruptionBudget) {
			least := b.Spec.MaxUnavailable
			b.Spec.MinAvailable, b.Spec.MaxUnavailable = least, nil
		})
		require.Equal(t, "4 1 4 3", budgetStatus(cp))
	})
}

// TestDisruptionOwnerOfAnyKind uses pods that belong to an application's own kind with a scale subresource, and to a kind that is not
// served.
func TestDisruptionOwnerOfAnyKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startDisruption(t)
		budget(cp, "maxUnavailable: 1")
		f := cp.Apply("apiVersion: example.com/v1\nkind: Fleet\nmetadata: {name: f}\nspec: {replicas: 3}")[0]
		own := func(name, kindName string) {
			controllertest.Mutate(cp, kind.Pod, "default", name, func(p *corev1.Pod) {
				p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "example.com/v1", Kind: kindName, Name: "f", UID: f.GetUID(), Controller: new(true)}}
			})
		}
		for _, name := range []string{"a", "b", "c"} {
			budgetedPod(cp, name, "", corev1.ConditionTrue)
			own(name, "Fleet")
		}
		require.Equal(t, "3 2 3 1", budgetStatus(cp))
		controllertest.Mutate(cp, fleets, "default", "f", func(f *fleet) { f.Spec.Replicas = 4 })
		<-time.After(2 * time.Minute)
		require.Equal(t, "4 3 3 0", budgetStatus(cp))

		own("a", "Crowd")
		cp.Idle()
		s := controllertest.Get(cp, kind.PodDisruptionBudget, "default", "web").Status
		c := meta.FindStatusCondition(s.Conditions, policyv1.DisruptionAllowedCondition)
		require.Equal(t, policyv1.SyncFailedReason, c.Reason)
		require.Contains(t, c.Message, "Crowd f owns selected pods")
		require.Zero(t, s.DisruptionsAllowed)
	})
}

// TestDisruptionEvictionOfWhichNothingCame records an eviction whose pod is never deleted.
func TestDisruptionEvictionOfWhichNothingCame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startDisruption(t)
		budget(cp, "minAvailable: 1")
		budgetedPod(cp, "a", "", corev1.ConditionTrue)
		budgetedPod(cp, "b", "", corev1.ConditionTrue)
		require.Equal(t, "2 1 2 1", budgetStatus(cp))
		controllertest.MutateStatus(cp, kind.PodDisruptionBudget, "default", "web", func(b *policyv1.PodDisruptionBudget) {
			b.Status.DisruptedPods = map[string]metav1.Time{"a": metav1.Now(), "gone": metav1.Now()}
		})
		require.Equal(t, "2 1 1 0", budgetStatus(cp))
		<-time.After(time.Minute)
		require.Equal(t, "2 1 1 0", budgetStatus(cp))
		<-time.After(2 * time.Minute)
		require.Equal(t, "2 1 2 1", budgetStatus(cp))
		require.Empty(t, controllertest.Get(cp, kind.PodDisruptionBudget, "default", "web").Status.DisruptedPods)
	})
}

func TestDisruptionConfig(t *testing.T) {
	require.ErrorContains(t, disruption.New(nil, disruption.Config{}), "manager is nil")
}

func TestDisruptionCustomOwnerWithTheNameOfABuiltInKind(t *testing.T) {
	for _, name := range []string{"StatefulSet", "ReplicaSet", "ReplicationController"} {
		synctest.Test(t, func(t *testing.T) {
			custom := kind.Must(kind.Define[struct {
				Replicas int32 `json:"replicas"`
			}, struct{}]("example.com/v1", name)).With(kind.Strategy{Scale: fleets.Kind().Scale})
			cp := controllertest.New(t, controllertest.Kinds(custom.Kind()))
			require.NoError(t, disruption.New(cp.Manager, disruption.Config{Server: cp.Server}))
			cp.Start()
			budget(cp, "maxUnavailable: 1")
			owner := cp.Apply("{apiVersion: example.com/v1, kind: " + name + ", metadata: {name: f}, spec: {replicas: 1}}")[0]
			budgetedPod(cp, "a", "", corev1.ConditionTrue)
			controllertest.Mutate(cp, kind.Pod, "default", "a", func(p *corev1.Pod) {
				p.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(owner, custom.Kind().GroupVersionKind())}
			})
			require.Equal(t, "1 0 1 1", budgetStatus(cp), name)
		})
	}
}

func TestDisruptionBudgetWithAFinalizerStaysCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startDisruption(t)
		budget(cp, "minAvailable: 1")
		controllertest.Mutate(cp, kind.PodDisruptionBudget, "default", "web", func(b *policyv1.PodDisruptionBudget) {
			b.Finalizers = []string{"example.com/hold"}
		})
		controllertest.Delete(cp, kind.PodDisruptionBudget, "default", "web")
		budgetedPod(cp, "a", "", corev1.ConditionTrue)
		require.Equal(t, "1 1 1 0", budgetStatus(cp))
	})
}
