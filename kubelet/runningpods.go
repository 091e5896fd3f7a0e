package kubelet

import (
	"context"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// serveRunningPods serves /runningpods/: the pods that have a ready sandbox or a running container, as the runtime knows them.
func (k *Kubelet) serveRunningPods(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), k.config.queryTimeout())
	defer cancel()
	sandboxes, err := k.Sandboxes(ctx)
	var containers []*runtimeapi.Container
	if err == nil {
		containers, err = k.runtime.ListContainers(ctx, nil)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	running := map[string][]corev1.Container{} // by the pod's UID
	for _, c := range containers {
		if uid := c.GetLabels()[labelPodUID]; c.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
			running[uid] = append(running[uid], corev1.Container{Name: c.GetMetadata().GetName(), Image: c.GetImage().GetImage()})
		}
	}
	list := corev1.PodList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PodList"}, Items: []corev1.Pod{}}
	listed := map[string]bool{}
	for _, s := range sandboxes {
		uid := s.GetLabels()[labelPodUID]
		if !listed[uid] && (s.State == runtimeapi.PodSandboxState_SANDBOX_READY || len(running[uid]) > 0) {
			listed[uid] = true
			list.Items = append(list.Items, corev1.Pod{ObjectMeta: strangerOf(s).ObjectMeta, Spec: corev1.PodSpec{Containers: running[uid]}})
		}
	}
	writeJSON(w, list)
}
