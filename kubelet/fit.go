package kubelet

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// fit tells whether the first of the pods can run beside the others within the node's capacity.
func fit(pods []*corev1.Pod, capacity corev1.ResourceList) *podstate.Failure {
	if most := capacity[corev1.ResourcePods]; int64(len(pods)) > most.Value() {
		return &podstate.Failure{
			Reason:  "OutOfpods",
			Message: fmt.Sprintf("Node didn't have enough resource: pods, requested: 1, used: %d, capacity: %d", len(pods)-1, most.Value()),
		}
	}
	if f := portClash(pods[0], pods[1:]); f != nil {
		return f
	}
	wants := podstate.Requests(pods[0])
	if len(wants) == 0 {
		return nil
	}
	used := totalRequests(pods[1:])
	for _, name := range slices.Sorted(maps.Keys(wants)) {
		asked, total := wants[name], used[name].DeepCopy()
		most, own := capacity[name]
		if asked.IsZero() || !own && extended(name) {
			continue // of what others say that the node has, the scheduler keeps account
		}
		if total.Add(asked); total.Cmp(most) > 0 {
			return &podstate.Failure{Reason: "OutOf" + string(name), Message: notEnough(name, asked, used[name], most)}
		}
	}
	return nil
}

func notEnough(name corev1.ResourceName, asked, used, capacity resource.Quantity) string {
	return fmt.Sprintf("Node didn't have enough resource: %s, requested: %s, used: %s, capacity: %s", name, &asked, &used, &capacity)
}

func portClash(pod *corev1.Pod, others []*corev1.Pod) *podstate.Failure {
	for want := range controller.HostPorts(pod) {
		for _, p := range others {
			for has := range controller.HostPorts(p) {
				if want.Clashes(has) {
					return &podstate.Failure{
						Reason:  "NodePorts",
						Message: "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports",
					}
				}
			}
		}
	}
	return nil
}

func totalRequests(pods []*corev1.Pod) corev1.ResourceList {
	total := corev1.ResourceList{}
	for _, p := range pods {
		podstate.AddTo(total, podstate.Requests(p))
	}
	return total
}

// extended tells whether a resource is none of Kubernetes' own.
func extended(name corev1.ResourceName) bool { return strings.Contains(string(name), "/") }
