package kubelet

import (
	"cmp"
	"io/fs"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// machineID returns the first ID that it finds in the machine's files. Without one, and for the nodes of an embedded runtime, which share a
// machine, it returns the node's name.
func (k *Kubelet) machineID(names ...string) string {
	if !k.remote {
		return k.config.NodeName
	}
	for _, name := range names {
		data, err := fs.ReadFile(k.files, name)
		if id := strings.Trim(string(data), " \n\x00"); err == nil && id != "" {
			return id
		}
	}
	return k.config.NodeName
}

// runtimeFeatures converts what the runtime supports for the Node's status.
func runtimeFeatures(r *runtimeapi.StatusResponse) (handlers []corev1.NodeRuntimeHandler, features *corev1.NodeFeatures) {
	for _, h := range r.GetRuntimeHandlers() {
		handlers = append(handlers, corev1.NodeRuntimeHandler{Name: h.GetName(), Features: &corev1.NodeRuntimeHandlerFeatures{
			RecursiveReadOnlyMounts: new(h.GetFeatures().GetRecursiveReadOnlyMounts()), UserNamespaces: new(h.GetFeatures().GetUserNamespaces()),
		}})
	}
	slices.SortFunc(handlers, func(a, b corev1.NodeRuntimeHandler) int { return cmp.Compare(a.Name, b.Name) }) // containerd's order varies
	if f := r.GetFeatures(); f != nil {
		features = &corev1.NodeFeatures{SupplementalGroupsPolicy: new(f.GetSupplementalGroupsPolicy())}
	}
	return handlers, features
}

func ownerReference(node *corev1.Node) metav1.OwnerReference {
	return metav1.OwnerReference{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID}
}

// nodeEvent records an event about the Node. Its UID is its name, which is what kubectl describe looks for.
func (k *Kubelet) nodeEvent(kind, reason, message string) {
	k.recorder.Event(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: k.config.NodeName, UID: types.UID(k.config.NodeName)}}, kind, reason, "%s", message)
}
