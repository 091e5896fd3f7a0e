package kubelet

import (
	"context"
	"fmt"
	goruntime "runtime"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// rejection returns why a pod that is new to the kubelet must not run on this node, or nil. It records an event for a rejected pod.
func (k *Kubelet) rejection(ctx context.Context, pod *corev1.Pod) *podstate.Failure {
	f := k.misplaced(ctx, pod)
	if f == nil {
		f = k.admit(pod)
	}
	if f != nil {
		k.event(pod, corev1.EventTypeWarning, f.Reason, "%s", f.Message)
	}
	return f
}

// misplaced repeats the scheduler's checks that do not depend on other pods: a pod with spec.nodeName has not been through them.
func (k *Kubelet) misplaced(ctx context.Context, pod *corev1.Pod) *podstate.Failure {
	if pod.Status.StartTime != nil || pod.DeletionTimestamp != nil || podstate.Terminal(&pod.Status) {
		return nil
	}
	own := k.labels()[corev1.LabelOSStable]
	label, labeled := pod.Labels[corev1.LabelOSStable]
	switch {
	case k.shuttingDown.Load():
		return &podstate.Failure{Reason: "NodeShutdown", Message: "Pod was rejected as the node is shutting down."}
	case labeled && label != own && label != goruntime.GOOS:
		return &podstate.Failure{
			Reason:  "PodOSSelectorNodeLabelDoesNotMatch",
			Message: fmt.Sprintf("The pod's label %s is %q, and the node runs %s", corev1.LabelOSStable, label, own),
		}
	case pod.Spec.OS != nil && string(pod.Spec.OS.Name) != own:
		return &podstate.Failure{
			Reason: "PodOSNotSupported", Message: fmt.Sprintf("The pod's spec.os.name is %s, and the node runs %s", pod.Spec.OS.Name, own),
		}
	case !podstate.IsStatic(pod) && !k.selected(ctx, pod):
		return &podstate.Failure{
			Reason: "NodeAffinity", Message: "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector",
		}
	}
	return nil
}

// selected reports whether the Node matches the pod's node selector and required node affinity. A Node that cannot be read matches.
func (k *Kubelet) selected(ctx context.Context, pod *corev1.Pod) bool {
	if len(pod.Spec.NodeSelector) == 0 && (pod.Spec.Affinity == nil || pod.Spec.Affinity.NodeAffinity == nil) {
		return true
	}
	if node := k.node.Load(); node != nil && podrules.NodeMatches(&pod.Spec, node) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	node, err := client.For(k.client, kind.Node).Get(ctx, "", k.config.NodeName) // it may have been labeled a moment ago
	if err != nil {
		return true
	}
	k.node.Store(node)
	return podrules.NodeMatches(&pod.Spec, node)
}
