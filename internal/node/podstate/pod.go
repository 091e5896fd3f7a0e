package podstate

import (
	"hash/fnv"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// Sidecar reports whether an init container keeps running alongside the containers (KEP-753).
func Sidecar(c *corev1.Container) bool {
	return c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
}

// ContainerNamed returns the container, init container or ephemeral container of this name, or nil.
func ContainerNamed(pod *corev1.Pod, name string) *corev1.Container {
	for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			if list[i].Name == name {
				return &list[i]
			}
		}
	}
	for i := range pod.Spec.EphemeralContainers {
		if e := &pod.Spec.EphemeralContainers[i]; e.Name == name {
			return SpecOf(e)
		}
	}
	return nil
}

// HashOf returns a hash of the part of a container's spec that may change during the pod's lifetime: its image.
func HashOf(c *corev1.Container) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(c.Name + "\x00" + c.Image))
	return strconv.FormatUint(uint64(h.Sum32()), 16)
}

// Terminal reports whether a pod has ended permanently.
func Terminal(st *corev1.PodStatus) bool {
	return st.Phase == corev1.PodSucceeded || st.Phase == corev1.PodFailed
}

// AnnotationConfigHash holds the UID of a static pod, on that pod, its sandboxes and its mirror pod, as in Kubernetes.
const AnnotationConfigHash = "kubernetes.io/config.hash"

// IsStatic reports whether a pod is, or was, one of kubelet.Config.StaticPods.
func IsStatic(pod *corev1.Pod) bool {
	return pod.ResourceVersion == "" && pod.UID != "" && pod.Annotations[AnnotationConfigHash] == string(pod.UID)
}
