package job

import (
	"slices"
	"sync"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// rememberedFailures is the number of failures in a row at which the back-off reaches maxBackoff.
const rememberedFailures = 7

// history holds each running Job's latest failed pods and its latest successful one, so that deleting them does not change the back-off.
// A pod enters it only while it has the tracking finalizer, which leaves out those that were discarded by a suspension or a scale-down.
type history struct {
	mu   sync.Mutex
	pods map[controller.Key][]*corev1.Pod
}

// update records the pods that have finished, and returns the recorded ones that no longer exist. j is nil if the Job was deleted.
func (h *history) update(key controller.Key, j *batchv1.Job, pods []*corev1.Pod, now elapsed.Instant) (deleted []*corev1.Pod) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if j == nil || controller.JobEnded(&j.Status) != nil || perIndex(j) {
		delete(h.pods, key)
		return nil
	}
	recorded := map[types.UID]bool{}
	for _, p := range h.pods[key] {
		recorded[p.UID] = true
	}
	var finished []*corev1.Pod
	for _, p := range pods {
		if !active(p) && (tracked(p) || recorded[p.UID]) {
			finished = append(finished, p)
		}
		delete(recorded, p.UID)
	}
	for _, p := range h.pods[key] {
		if recorded[p.UID] && controller.OwnedBy(p, j) { // not by an earlier Job of the same name
			deleted = append(deleted, p)
		}
	}
	h.pods[key] = latest(j, append(finished, deleted...), now)
	return deleted
}

// latest returns the pods that determine the back-off. It reorders its argument.
func latest(j *batchv1.Job, pods []*corev1.Pod, now elapsed.Instant) (kept []*corev1.Pod) {
	slices.SortFunc(pods, func(a, b *corev1.Pod) int { return now.Order(endedAt(b), endedAt(a)) })
	failures, succeeded := 0, false
	for _, p := range pods {
		switch {
		case p.Status.Phase == corev1.PodSucceeded && !succeeded:
			succeeded = true
			kept = append(kept, p)
		case failed(j, p) && failures < rememberedFailures:
			failures++
			kept = append(kept, p)
		}
	}
	return kept
}
