package statefulset

import (
	"fmt"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller/internal/podset"
)

// waitsFor describes what keeps a set from being complete, or returns "" if nothing does.
func waitsFor(set *appsv1.StatefulSet, d *decision, pods []*corev1.Pod) string {
	want := int32(1)
	if set.Spec.Replicas != nil {
		want = *set.Spec.Replicas
	}
	s, u := &d.status, set.Spec.UpdateStrategy
	var all []string
	if s.Replicas != want {
		order := ""
		if set.Spec.PodManagementPolicy != appsv1.ParallelPodManagement {
			order = ", one after the other, each when the one before is available"
		}
		all = append(all, fmt.Sprintf("%d of %d pods exist%s", s.Replicas, want, order))
	}
	if unready := podset.Unready(pods); unready != "" {
		all = append(all, unready)
	}
	if old := s.Replicas - s.UpdatedReplicas; old > 0 && s.CurrentRevision != s.UpdateRevision {
		message := fmt.Sprintf("%d pods have an earlier template", old)
		switch {
		case u.Type == appsv1.OnDeleteStatefulSetStrategyType:
			message += ", until they are deleted (updateStrategy OnDelete)"
		case u.RollingUpdate != nil && u.RollingUpdate.Partition != nil && *u.RollingUpdate.Partition > 0:
			message += fmt.Sprintf("; the update stops before the partition of %d", *u.RollingUpdate.Partition)
		}
		all = append(all, message)
	}
	return strings.Join(all, "; ")
}
