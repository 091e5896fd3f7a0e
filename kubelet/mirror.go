package kubelet

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// isMirror reports whether a pod, which may be nil, only represents a static pod in the API. The kubelet never runs it.
func isMirror(pod *corev1.Pod) bool {
	return pod != nil && metav1.HasAnnotation(pod.ObjectMeta, corev1.MirrorPodAnnotationKey)
}

// represents reports whether an API object receives the status of a pod that the kubelet runs.
func represents(object, pod *corev1.Pod) bool {
	return object.UID == pod.UID || (podstate.IsStatic(pod) && object.Annotations[corev1.MirrorPodAnnotationKey] == string(pod.UID))
}

// syncMirrors keeps one mirror pod for each static pod, and no other, until ctx ends.
func (k *Kubelet) syncMirrors(ctx context.Context) {
	if k.pods.Wait(ctx) != nil {
		return
	}
	var delay time.Duration
	for {
		var retry <-chan time.Time
		if err := k.reconcileMirrors(ctx); err != nil && ctx.Err() == nil {
			k.logger.Warn("mirror pods are not up to date, retrying", zap.Error(err))
			delay = min(max(2*delay, time.Second), 30*time.Second)
			retry = time.After(delay)
		} else {
			delay = 0
		}
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-k.mirrorsStale:
		}
	}
}

func (k *Kubelet) reconcileMirrors(ctx context.Context) error {
	unmirrored := map[types.NamespacedName]*worker{}
	for _, w := range k.all() {
		w.mu.Lock()
		if podstate.IsStatic(w.pod) && !w.gone {
			unmirrored[types.NamespacedName{Namespace: w.pod.Namespace, Name: w.pod.Name}] = w
		}
		w.mu.Unlock()
	}
	var errs []error
	for _, mirror := range k.pods.List() {
		if !isMirror(mirror) {
			continue
		}
		name := types.NamespacedName{Namespace: mirror.Namespace, Name: mirror.Name}
		if w := unmirrored[name]; w == nil || !w.keepMirror(mirror) {
			errs = append(errs, k.deleteMirror(ctx, mirror)) // the deletion triggers the pass that replaces it
		}
		delete(unmirrored, name)
	}
	for _, w := range unmirrored {
		pod, _, _ := w.snapshot()
		errs = append(errs, k.createMirror(ctx, pod))
	}
	return errors.Join(errs...)
}

// keepMirror reports whether a mirror pod can still represent the worker's static pod, and if so triggers an update of its status.
func (w *worker) keepMirror(mirror *corev1.Pod) bool {
	pod, _, st := w.snapshot()
	if !represents(mirror, pod) || mirror.DeletionTimestamp != nil {
		return false
	}
	if st == nil {
		return true
	}
	if podstate.Terminal(&mirror.Status) && !podstate.Terminal(st) {
		return false // the pod runs again after a shutdown, and a phase cannot go back
	}
	merged := mirror.Status.DeepCopy()
	podstate.MergeStatus(merged, st)
	if !equality.Semantic.DeepEqual(merged, &mirror.Status) {
		rungroup.Notify(w.dirty)
	}
	return true
}

func (k *Kubelet) deleteMirror(ctx context.Context, mirror *corev1.Pod) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	err := client.For(k.client, kind.Pod).Delete(ctx, mirror.Namespace, mirror.Name, client.GracePeriod(0), client.IfUID(mirror.UID))
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete mirror pod %s/%s: %w", mirror.Namespace, mirror.Name, err)
	}
	return nil
}

func (k *Kubelet) createMirror(ctx context.Context, pod *corev1.Pod) error {
	node := k.node.Load()
	if node == nil {
		return nil // registering the Node triggers another pass
	}
	mirror := pod.DeepCopy()
	mirror.UID, mirror.Status = "", corev1.PodStatus{}
	mirror.Annotations[corev1.MirrorPodAnnotationKey] = string(pod.UID)
	mirror.OwnerReferences = []metav1.OwnerReference{ownerReference(node)}
	mirror.OwnerReferences[0].Controller = new(true)
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	created, err := client.For(k.client, kind.Pod).Create(ctx, mirror)
	if err != nil {
		err = fmt.Errorf("create mirror pod %s/%s: %w", pod.Namespace, pod.Name, err)
		rejected := apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsNotFound(err) || apierrors.IsAlreadyExists(err)
		if rejected {
			k.nodeEvent(corev1.EventTypeWarning, "FailedCreateMirrorPod", err.Error())
		}
		return err
	}
	return k.pods.WaitWrite(ctx, created)
}
