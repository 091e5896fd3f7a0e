package podset

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
)

// Unready returns a message for [controller.Result.Message] that states how many of the active pods are not ready, and why the
// first of those is not. It returns "" if all active pods are ready.
func Unready(pods []*corev1.Pod) string {
	var first *corev1.Pod
	active, unready := 0, 0
	for _, p := range pods {
		if !controller.PodActive(p) {
			continue
		}
		active++
		if _, ready := controller.PodReady(p); !ready {
			if unready++; first == nil {
				first = p
			}
		}
	}
	if first == nil {
		return ""
	}
	return fmt.Sprintf("%d of %d pods not ready; %s %s", unready, active, first.Name, podrules.WhyUnready(first))
}
