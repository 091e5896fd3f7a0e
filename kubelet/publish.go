package kubelet

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// publish computes the status and hands it to the writer if it is new.
func (w *worker) publish(d *podstate.Desired, now time.Time) {
	if d.Gone || (d.Pod.ResourceVersion == "" && !podstate.IsStatic(d.Pod)) {
		return // the API server needs no status
	}
	previous := w.status
	if previous == nil {
		previous = &d.Pod.Status
	} else {
		p := *previous
		p.Conditions = slices.Clone(p.Conditions)
		for _, c := range d.Pod.Status.Conditions {
			if !podstate.AgentOwned(c.Type) &&
				!slices.ContainsFunc(p.Conditions, func(o corev1.PodCondition) bool { return o.Type == c.Type }) {
				p.Conditions = append(p.Conditions, c)
			}
		}
		previous = &p
	}
	in := podstate.StatusInput{
		Desired: d, Observed: &w.observed, Previous: previous,
		HostIPs: w.kubelet.config.hostIPs(), Prefix: w.kubelet.prefix(), Machine: &w.kubelet.machine,
	}
	st := in.Status(now)
	if w.status != nil && equality.Semantic.DeepEqual(w.status, &st) {
		// Another client may have overwritten the status: the pods of an unreachable node are marked not ready, for example.
		// One check for each version of the object is enough; the writer writes only what differs.
		if w.compared != d.Pod.ResourceVersion && !shows(d.Pod, &st) {
			rungroup.Notify(w.dirty)
		}
		w.compared = d.Pod.ResourceVersion
		return
	}
	if w.status == nil && podstate.IsStatic(d.Pod) {
		defer rungroup.Notify(w.kubelet.mirrorsStale) // the mirror pod may have finished before this kubelet started
	}
	w.status = &st
	w.kubelet.metrics.statusChanged(w.created, previous, &st)
	w.tellBackOff(d.Pod, previous, &st)
	w.mu.Lock()
	w.latest = &st
	w.mu.Unlock()
	rungroup.Notify(w.dirty)
}

// shows reports whether a pod has all of the status that the kubelet owns.
func shows(pod *corev1.Pod, st *corev1.PodStatus) bool {
	merged := pod.Status.DeepCopy()
	podstate.MergeStatus(merged, st)
	return equality.Semantic.DeepEqual(merged, &pod.Status)
}

// tellBackOff records an event for each container that has entered back-off.
func (w *worker) tellBackOff(pod *corev1.Pod, before, now *corev1.PodStatus) {
	waits := func(c *corev1.ContainerStatus) bool {
		return c != nil && c.State.Waiting != nil && c.State.Waiting.Reason == podstate.ReasonCrashLoop
	}
	for _, c := range slices.Concat(now.InitContainerStatuses, now.ContainerStatuses) {
		if waits(&c) && !waits(podstate.StatusOf(before, c.Name)) {
			w.kubelet.event(pod, corev1.EventTypeWarning, "BackOff", "Back-off restarting failed container %s in pod %s_%s(%s)", c.Name, pod.Name, pod.Namespace, pod.UID)
		}
	}
}

// confirmAfter is when a written status is written again unless the informer has shown it. A restore can undo the write before that, and
// the informer then reports no change.
const confirmAfter = 30 * time.Second

// write writes each new status, and retries on failure.
func (w *worker) write(ctx context.Context) {
	delay := time.Duration(0)
	var confirm <-chan time.Time
	for {
		if delay > 0 {
			rungroup.Sleep(ctx, delay)
		} else {
			select {
			case <-ctx.Done():
			case <-w.dirty:
			case <-confirm:
				if pod, _, st := w.snapshot(); st == nil || podstate.IsStatic(pod) || shows(pod, st) {
					continue
				}
			}
		}
		if ctx.Err() != nil {
			return
		}
		pod, _, st := w.snapshot()
		err := w.kubelet.putStatus(ctx, pod, st)
		w.mu.Lock()
		w.sent = st
		w.mu.Unlock()
		if err != nil && ctx.Err() == nil {
			w.kubelet.logger.Warn("write pod status", zap.String("pod", pod.Namespace+"/"+pod.Name), zap.Error(err))
			delay = min(max(2*delay, 200*time.Millisecond), 10*time.Second)
			continue
		}
		delay, confirm = 0, time.After(confirmAfter)
	}
}
