package controllers_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func childOf(owner *counter, name string) *corev1.ConfigMap {
	child := &corev1.ConfigMap{Namespace: owner.Namespace, Name: name, GenerateName: "child-"}
	child.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(owner, counters.Kind().GroupVersionKind())}
	return child
}

func versionsOf(objects []*corev1.ConfigMap) (versions []string) {
	for _, obj := range objects {
		versions = append(versions, obj.Name+"@"+obj.ResourceVersion)
	}
	return versions
}

// writeChild makes one random write, which may fail.
func writeChild(ctx context.Context, cp *controllertest.ControlPlane, c client.Client, owner *counter, random *rand.Rand) {
	children := client.For(c, kind.ConfigMap)
	name := fmt.Sprint("child-", random.IntN(4))
	mutate := func(change func(*corev1.ConfigMap)) {
		_, _ = children.Mutate(ctx, "default", name, func(child *corev1.ConfigMap) error {
			change(child)
			return nil
		})
	}
	switch random.IntN(12) {
	case 0:
		_, _ = children.Create(ctx, childOf(owner, name))
	case 1:
		_, _ = children.Create(ctx, childOf(owner, ""))
	case 2:
		lost := cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Kind: kind.ConfigMap.Kind(), LoseReply: true})
		_, _ = children.Create(ctx, childOf(owner, name))
		lost.Stop()
	case 3:
		_, _ = client.Transact(ctx, cp.Client, children.CreateRequest(childOf(owner, name)), children.CreateRequest(childOf(owner, "")))
	case 4, 5:
		_ = children.Delete(ctx, "default", name)
	case 6:
		_ = children.DeleteAll(ctx, client.InNamespace("default"))
	case 7:
		mutate(func(child *corev1.ConfigMap) { child.OwnerReferences = nil })
	case 8:
		mutate(func(child *corev1.ConfigMap) { child.OwnerReferences = childOf(owner, name).OwnerReferences })
	case 9:
		mutate(func(child *corev1.ConfigMap) { child.Finalizers = []string{"example.com/hold"} })
	default:
		mutate(func(child *corev1.ConfigMap) { child.Finalizers = nil })
	}
}

func TestListOwnedAgreesWithTheServerAfterEachWrite(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		const calls = 300
		random := rand.New(rand.NewPCG(1, 2))
		reconcile := func(ctx context.Context, c client.Client, owner *counter) (controller.Result, error) {
			if owner.Status.Count == calls || t.Failed() {
				return controller.Result{}, nil
			}
			owner.Status.Count++
			for range 3 {
				if random.IntN(2) == 0 {
					writeChild(ctx, cp, c, owner, random)
					continue
				}
				owned, err := controller.ListOwned(ctx, kind.ConfigMap)
				assert.NoError(t, err)
				isForeign := func(obj *corev1.ConfigMap) bool { return !controller.OwnedBy(obj, owner) }
				stored := slices.DeleteFunc(controllertest.List(cp, kind.ConfigMap, "default"), isForeign)
				assert.Equal(t, versionsOf(stored), versionsOf(owned), "call %d", owner.Status.Count)
			}
			return controller.Result{RequeueAfter: 300 * time.Millisecond}, nil
		}
		cp.Deploy(controller.Define(counters, reconcile).Owns(kind.ConfigMap).Register)
		cp.Apply(oneCounter)
		time.Sleep(time.Minute)
		require.Equal(t, calls, counterAfterAMinute(cp).Status.Count)
	})
}

func TestListOwnedReadsOnlyTheCache(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		owner := cp.Apply(oneCounter)[0].(*counter)
		namesake, intruder := childOf(owner, "of-a-namesake"), childOf(owner, "intruder")
		namesake.OwnerReferences[0].UID, intruder.Namespace = "earlier", "kube-system"
		for _, child := range []*corev1.ConfigMap{childOf(owner, "own"), namesake, intruder} {
			controllertest.Create(cp, kind.ConfigMap, child)
		}

		reconcile := func(ctx context.Context, c client.Client, owner *counter) (controller.Result, error) {
			_, err := controller.ListOwned(ctx, kind.Secret)
			assert.ErrorContains(t, err, "no cache of secrets: pass that kind to Definition.Owns")
			owned, err := controller.ListOwned(ctx, kind.ConfigMap)
			if err == nil && len(owned) < 3 {
				_, err = client.For(c, kind.ConfigMap).Create(ctx, childOf(owner, ""))
			}
			owner.Status.Count = len(owned)
			return controller.Result{RequeueAfter: time.Second}, err
		}
		cp.Deploy(controller.Define(counters, reconcile).Owns(kind.ConfigMap).Register)
		require.Equal(t, 3, counterAfterAMinute(cp).Status.Count)
		require.Len(t, controllertest.List(cp, kind.ConfigMap, "default"), 4, "three of its own, and the namesake's")

		requests := cp.Faults.Inject(controllertest.Fault{Kind: kind.ConfigMap.Kind(), Delay: time.Millisecond})
		counterAfterAMinute(cp)
		require.Zero(t, requests.Hits())

		_, err := controller.ListOwned(t.Context(), kind.ConfigMap)
		require.ErrorContains(t, err, "not from a function of Define")
	})
}
