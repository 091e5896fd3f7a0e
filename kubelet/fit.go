package kubelet

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/controller"
)

// fit tells whether the first of the pods can run beside the others within the node's capacity.
func fit(pods []*corev1.Pod, capacity corev1.ResourceList) *failure {
	if most := capacity[corev1.ResourcePods]; int64(len(pods)) > most.Value() {
		return &failure{"OutOfpods", fmt.Sprintf("Node didn't have enough resource: pods, requested: 1, used: %d, capacity: %d", len(pods)-1, most.Value())}
	}
	if f := portClash(pods[0], pods[1:]); f != nil {
		return f
	}
	wants := requests(pods[0])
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
			return &failure{"OutOf" + string(name), notEnough(name, asked, used[name], most)}
		}
	}
	return nil
}

func notEnough(name corev1.ResourceName, asked, used, capacity resource.Quantity) string {
	return fmt.Sprintf("Node didn't have enough resource: %s, requested: %s, used: %s, capacity: %s", name, &asked, &used, &capacity)
}

func portClash(pod *corev1.Pod, others []*corev1.Pod) *failure {
	for want := range controller.HostPorts(pod) {
		for _, p := range others {
			for has := range controller.HostPorts(p) {
				if want.Clashes(has) {
					return &failure{"NodePorts", "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports"}
				}
			}
		}
	}
	return nil
}

func totalRequests(pods []*corev1.Pod) corev1.ResourceList {
	total := corev1.ResourceList{}
	for _, p := range pods {
		addTo(total, requests(p))
	}
	return total
}

// extended tells whether a resource is none of Kubernetes' own.
func extended(name corev1.ResourceName) bool { return strings.Contains(string(name), "/") }

// requests is what a pod asks for, with what its runtime needs for itself.
func requests(pod *corev1.Pod) corev1.ResourceList {
	sum := sumOf(pod, func(r *corev1.ResourceRequirements) corev1.ResourceList { return r.Requests })
	addTo(sum, pod.Spec.Overhead)
	return sum
}

// sumOf adds up the requests or the limits of a pod: its containers and sidecars together, or an init container and the sidecars that were started
// before it if that is more. What is said of the pod as a whole goes before both.
func sumOf(pod *corev1.Pod, list func(*corev1.ResourceRequirements) corev1.ResourceList) corev1.ResourceList {
	sum, most := corev1.ResourceList{}, corev1.ResourceList{}
	for i := range pod.Spec.InitContainers {
		c := &pod.Spec.InitContainers[i]
		if sidecar(c) {
			addTo(sum, list(&c.Resources))
			continue
		}
		for name, q := range list(&c.Resources) {
			total := sum[name].DeepCopy()
			total.Add(q)
			if have := most[name]; total.Cmp(have) > 0 {
				most[name] = total
			}
		}
	}
	for i := range pod.Spec.Containers {
		addTo(sum, list(&pod.Spec.Containers[i].Resources))
	}
	for name, q := range most {
		if have := sum[name]; q.Cmp(have) > 0 {
			sum[name] = q
		}
	}
	if pod.Spec.Resources != nil {
		maps.Copy(sum, list(pod.Spec.Resources))
	}
	return sum
}

func addTo(to, from corev1.ResourceList) {
	for name, q := range from {
		total := to[name].DeepCopy()
		total.Add(q)
		to[name] = total
	}
}
