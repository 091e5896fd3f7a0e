package disruption

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// staleConditions resets the DisruptionTarget condition of pods whose deletion did not follow.
type staleConditions struct{ *reconciler }

// awaitedDeletion returns the index of the condition by which a running pod awaits its deletion, or -1. The kubelet terminates pods without deleting them.
func awaitedDeletion(p *corev1.Pod) int {
	if p.DeletionTimestamp != nil || controller.PodEnded(p) {
		return -1
	}
	return slices.IndexFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.DisruptionTarget && c.Status == corev1.ConditionTrue && c.Reason != corev1.PodReasonTerminationByKubelet
	})
}

func disruptionTargets(p *corev1.Pod) []controller.Key {
	if awaitedDeletion(p) < 0 {
		return nil
	}
	return []controller.Key{controller.KeyOf(p)}
}

// Reconcile implements controller.Reconciler.
func (r staleConditions) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	p, ok := r.pods.Get(key.Namespace, key.Name)
	if !ok {
		return controller.Result{}, nil
	}
	i := awaitedDeletion(p)
	if i < 0 {
		return controller.Result{}, nil
	}
	if left := elapsed.Now(ctx).Left(p.Status.Conditions[i].LastTransitionTime.Time, r.cfg.EvictionTimeout); left > 0 {
		return controller.Result{RequeueAfter: left}, nil
	}
	p = p.DeepCopy()
	p.Status.Conditions[i] = corev1.PodCondition{
		Type: corev1.DisruptionTarget, Status: corev1.ConditionFalse, ObservedGeneration: p.Generation, LastTransitionTime: metav1.Now().Rfc3339Copy(),
	}
	out, err := client.For(r.client, kind.Pod).UpdateStatus(ctx, p) // a concurrent deletion causes a conflict
	if err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	return controller.Result{}, r.pods.WaitWrite(ctx, out)
}
