package controller

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// EvictPod adds the DisruptionTarget condition to a pod, with the given reason and message, then calls tell, and then
// deletes the pod with its normal grace period. It does nothing if the pod is already gone or terminating, or has been
// replaced by another pod with the same name. Unlike the Eviction API, it does not check PodDisruptionBudgets.
func EvictPod(ctx context.Context, c client.Client, p *corev1.Pod, reason, message string, tell func()) error {
	pods := client.For(c, kind.Pod)
	now, err := pods.MutateStatus(ctx, p.Namespace, p.Name, func(now *corev1.Pod) error {
		if now.UID == p.UID && now.DeletionTimestamp == nil {
			kind.Disrupt(now, reason, message, metav1.Now())
		}
		return nil
	})
	if err == nil && now.UID == p.UID && now.DeletionTimestamp == nil {
		tell()
		err = pods.Delete(ctx, p.Namespace, p.Name, client.IfUID(p.UID))
	}
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return err
}
