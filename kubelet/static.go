package kubelet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Annotations of static pods, their sandboxes and their mirror pods, as in Kubernetes.
const (
	annotationSource = "kubernetes.io/config.source"
	annotationSeen   = "kubernetes.io/config.seen"
)

// staticPodInterval is how often Config.StaticPods is called.
const staticPodInterval = 2 * time.Second

// startStaticPods starts the workers of the static pods, and then keeps them up to date in the background.
func (k *Kubelet) startStaticPods(ctx context.Context) {
	if k.config.StaticPods == nil {
		return
	}
	reported := k.syncStaticPods(ctx, nil)
	k.jobs.Go(func() {
		ticker := time.NewTicker(staticPodInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				reported = k.syncStaticPods(ctx, reported)
			}
		}
	})
}

// syncStaticPods terminates the static pods that are no longer wanted and starts the new ones. It reports the problems that are not among those
// of the last call, and returns all.
func (k *Kubelet) syncStaticPods(ctx context.Context, reported []string) []string {
	pods, err := k.config.StaticPods()
	wanted := map[types.UID]bool{}
	pods = slices.DeleteFunc(slices.Clone(pods), func(pod *corev1.Pod) bool {
		if pod.Name == "" || pod.Namespace == "" || !isHexOrDashes(string(pod.UID)) {
			err = errors.Join(err, fmt.Errorf("static pod %s/%s with UID %q: want a namespace, a name, and a UID of hexadecimal digits and dashes", pod.Namespace, pod.Name, pod.UID))
			return true
		}
		wanted[pod.UID] = true
		return false
	})
	for _, w := range k.all() {
		w.mu.Lock()
		// After a canceled shutdown it starts again.
		remove := podstate.IsStatic(w.pod) && !w.gone && (!wanted[w.uid] || (!w.shutdownBy.IsZero() && !k.shuttingDown.Load()))
		w.mu.Unlock()
		if remove {
			w.update(nil, nil)
			rungroup.Notify(k.mirrorsStale)
		}
	}
	for _, pod := range pods {
		if k.worker(pod.UID) != nil || k.shuttingDown.Load() { // a worker that is still terminating is replaced by a later call
			continue
		}
		w := newWorker(k, k.staticPod(pod))
		w.failed = k.rejection(ctx, w.pod)
		k.employ(ctx, w)
		rungroup.Notify(k.mirrorsStale)
	}
	problems := errorMessages(err)
	for _, p := range problems {
		if !slices.Contains(reported, p) {
			k.logger.Error("cannot load a static pod", zap.String("reason", p))
			k.nodeEvent(corev1.EventTypeWarning, "InvalidStaticPod", p)
		}
	}
	return problems
}

// isHexOrDashes reports whether a UID is safe as part of the names of directories and cgroups.
func isHexOrDashes(uid string) bool {
	return uid != "" && !slices.ContainsFunc([]byte(uid), func(c byte) bool { return c != '-' && (c < '0' || c > '9') && (c < 'a' || c > 'f') })
}

// errorMessages returns the message of each error that errors.Join has combined.
func errorMessages(err error) []string {
	if err == nil {
		return nil
	}
	var joined interface{ Unwrap() []error }
	if !errors.As(err, &joined) {
		return []string{err.Error()}
	}
	var out []string
	for _, e := range joined.Unwrap() {
		out = append(out, errorMessages(e)...)
	}
	return out
}

// staticPod returns a copy of one of Config.StaticPods, as the kubelet runs it.
func (k *Kubelet) staticPod(from *corev1.Pod) *corev1.Pod {
	pod := from.DeepCopy()
	pod.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"}
	pod.ObjectMeta = metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID, Labels: pod.Labels, Annotations: pod.Annotations}
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, annotationSource, "file")
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, podstate.AnnotationConfigHash, string(pod.UID))
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, annotationSeen, time.Now().Format(time.RFC3339Nano))
	delete(pod.Annotations, corev1.MirrorPodAnnotationKey)
	pod.Spec.NodeName = k.config.NodeName
	if always := (corev1.Toleration{Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute}); !slices.Contains(pod.Spec.Tolerations, always) {
		pod.Spec.Tolerations = append(pod.Spec.Tolerations, always)
	}
	pod.Status = corev1.PodStatus{Phase: corev1.PodPending, QOSClass: pod.Status.QOSClass}
	return pod
}

// awaitPredecessor waits until no other version of a static pod has a sandbox: the two would use the same host ports and host paths.
func (k *Kubelet) awaitPredecessor(ctx context.Context, pod *corev1.Pod) error {
	for podstate.IsStatic(pod) {
		query, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
		sandboxes, err := k.Sandboxes(query)
		cancel()
		if err != nil || !slices.ContainsFunc(sandboxes, func(s *runtimeapi.PodSandbox) bool {
			other := strangerOf(s)
			return podstate.IsStatic(other) && other.UID != pod.UID && other.Namespace == pod.Namespace && other.Name == pod.Name &&
				s.State == runtimeapi.PodSandboxState_SANDBOX_READY
		}) {
			return err
		}
		if !rungroup.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// readmit calls Config.AdmitPod for a static pod that was running before the kubelet started, until that succeeds. An enforcer of NetworkPolicies finds
// other pods in the API, where this one may have no mirror pod.
func (w *worker) readmit(ctx context.Context, pod *corev1.Pod) {
	k := w.kubelet
	needsAdmission := k.config.AdmitPod != nil && podstate.IsStatic(pod) && len(pod.Spec.Containers) > 0
	if !needsAdmission || w.observed.Current() == nil {
		return
	}
	pod = k.addressed(pod, &w.observed)
	w.background.Go(func() {
		for {
			bounded, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
			err := k.config.AdmitPod(bounded, pod)
			cancel()
			if err == nil {
				return
			}
			if !rungroup.Sleep(ctx, staticPodInterval) {
				return
			}
		}
	})
}
