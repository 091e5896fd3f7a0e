package kubelet

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// labelNode is set on each sandbox of a kubelet, to the name of its node. Other clients may use the same runtime: another kubelet, a
// cluster of another distribution, or crictl.
const labelNode = "keelson.dev/node"

// owns reports whether a sandbox is this kubelet's. Earlier releases gave sandboxes no label, but a log directory below the root.
func (k *Kubelet) owns(labels map[string]string) bool {
	if node, ok := labels[labelNode]; ok {
		return node == k.config.NodeName
	}
	if labels[labelPodUID] == "" {
		return false
	}
	if !k.remote {
		return true // an in-process runtime has no other clients
	}
	pod := strangerOf(&runtimeapi.PodSandbox{Labels: labels})
	_, err := os.Stat(filepath.Join(k.config.privateLogs(), podLogDir(pod)))
	return err == nil
}

// Sandboxes returns this node's pod sandboxes in the container runtime, including those of pods that no longer exist in
// the API. It omits sandboxes that other clients of the runtime created.
func (k *Kubelet) Sandboxes(ctx context.Context) ([]*runtimeapi.PodSandbox, error) {
	all, err := k.runtime.ListPodSandbox(ctx, nil)
	return slices.DeleteFunc(all, func(s *runtimeapi.PodSandbox) bool { return !k.owns(s.GetLabels()) }), err
}
