package controller

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// PodEnded reports whether all containers of a pod have ended for good.
func PodEnded(p *corev1.Pod) bool {
	return p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
}

// PodReady reports whether a pod's Ready condition is true, and since when it is what it is: the zero time when the
// pod has no such condition yet.
func PodReady(p *corev1.Pod) (since time.Time, ready bool) {
	for i := range p.Status.Conditions {
		if c := &p.Status.Conditions[i]; c.Type == corev1.PodReady {
			return c.LastTransitionTime.Time, c.Status == corev1.ConditionTrue
		}
	}
	return time.Time{}, false
}

// PodActive reports whether a pod counts for its workload: it has not ended and is not being deleted.
func PodActive(p *corev1.Pod) bool { return !PodEnded(p) && p.DeletionTimestamp == nil }

// PodAvailableIn is how long until a pod has been ready for minReady; 0 means that it is available, and false that it is
// not ready. The result is at most minReady, even if the clock of the pod's node is ahead.
func PodAvailableIn(p *corev1.Pod, minReady time.Duration, now time.Time) (time.Duration, bool) {
	since, ok := PodReady(p)
	if !ok {
		return 0, false
	}
	return elapsed.Instant{Time: now}.Left(since, minReady), true
}
