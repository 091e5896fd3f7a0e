package clustersim_test

import (
	"context"
	"strconv"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// podHistory records the versions of pods that control planes have shown, and the runtimes' actions on them.
type podHistory struct {
	mu       sync.Mutex
	versions map[types.UID]map[int64]podVersion // by resource version
	started  map[string][]string                // names of containers, by pod UID
	claims   map[string]string                  // the file that a pod has written to its claim, by pod name
}

type podVersion struct {
	phase    corev1.PodPhase
	restarts int32
}

func newPodHistory() *podHistory {
	return &podHistory{versions: map[types.UID]map[int64]podVersion{}, started: map[string][]string{}, claims: map[string]string{}}
}

func (h *podHistory) hasStarted(uid types.UID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.started[string(uid)]) > 0
}

// observePods checks every version of a pod that one control plane shows, until ctx is canceled.
func (s *simulation) observePods(ctx context.Context, proc *planeProcess) {
	for ctx.Err() == nil {
		watcher, err := client.For(proc.cluster.Client(), kind.Pod).Watch(ctx)
		for err == nil {
			var event client.Event
			event, err = watcher.Next(ctx)
			if pod, ok := event.Object.(*corev1.Pod); ok && event.Type != client.Bookmark && !proc.crashed.Load() {
				s.checkPodVersion(pod)
			}
			if err != nil {
				_ = watcher.Close() // faults end watches
			}
		}
		sleep(ctx, time.Second)
	}
}

// checkPodVersion compares one version of a pod with all others, which may have been seen in any order.
func (s *simulation) checkPodVersion(pod *corev1.Pod) {
	revision, err := strconv.ParseInt(pod.ResourceVersion, 10, 64)
	if !s.must("resource version of pod "+pod.Name, err) {
		return
	}
	seen := podVersion{phase: pod.Status.Phase}
	for _, c := range pod.Status.ContainerStatuses {
		seen.restarts += c.RestartCount
	}
	s.pods.mu.Lock()
	defer s.pods.mu.Unlock()
	if s.pods.versions[pod.UID] == nil {
		s.pods.versions[pod.UID] = map[int64]podVersion{}
	}
	for at, other := range s.pods.versions[pod.UID] {
		regressed := (at <= revision && !other.leadsTo(seen)) || (at >= revision && !seen.leadsTo(other))
		if regressed {
			s.failf("pod %s went backwards: %+v at revision %d, %+v at revision %d", pod.Name, other, at, seen, revision)
		}
	}
	s.pods.versions[pod.UID][revision] = seen
}

func (v podVersion) leadsTo(later podVersion) bool {
	order := map[corev1.PodPhase]int{corev1.PodPending: 1, corev1.PodRunning: 2, corev1.PodSucceeded: 3, corev1.PodFailed: 3}
	return v.restarts <= later.restarts && (v.phase == later.phase || order[v.phase] < order[later.phase])
}
