package kubelet

import (
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/host/cgroupinfo"
	"github.com/keelson-dev/keelson/internal/kubernetes/processpods"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// runsProcesses reports whether the runtime is runtime/process.
func (k *Kubelet) runsProcesses() bool { return k.prefix() == processpods.RuntimePrefix }

// checkPodSecurity keeps a pod from starting as processes in a namespace that promises more isolation. The pod waits, since its
// controller would replace a failed one at once. As with the admission of pods, a level does not apply to those that have run already.
func (k *Kubelet) checkPodSecurity(ctx context.Context, pod *corev1.Pod) error {
	hasRun := func(s corev1.ContainerStatus) bool {
		return s.ContainerID != "" || s.LastTerminationState.Terminated != nil
	}
	started := slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses), hasRun)
	if !k.runsProcesses() || podstate.IsStatic(pod) || started {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	namespace, err := client.For(k.client, kind.Namespace).Get(ctx, "", pod.Namespace)
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case apierrors.IsForbidden(err): // kube-apiserver and the members of 896201d6 let no node read a namespace
		k.logger.Warn("cannot check the Pod Security level of a pod's namespace", zap.String("namespace", pod.Namespace), zap.Error(err))
		return nil
	case err != nil:
		return fmt.Errorf("read the Pod Security level of the namespace %s: %w", pod.Namespace, err)
	}
	if level, confined := processpods.ExcludedBy(namespace); confined {
		return fmt.Errorf("the namespace %s enforces the Pod Security level %s, but this node runs pods as processes, which can reach "+
			"the machine's files: use a node with a container runtime, or set the namespace's label %s to privileged",
			pod.Namespace, level, processpods.EnforceLabel)
	}
	return nil
}

// warnUnenforced records an event if the process runtime cannot enforce the limits of a container.
func (k *Kubelet) warnUnenforced(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, id string) {
	limits := containerResources(pod, spec, nil, nil)
	if !k.runsProcesses() || (limits.CpuQuota == 0 && limits.MemoryLimitInBytes == 0) {
		return
	}
	response, _ := k.runtime.ContainerStatus(ctx, id, false) // the next call reports a runtime that fails
	cause, unenforced := response.GetStatus().GetAnnotations()[cgroupinfo.UnenforcedAnnotation]
	if unenforced {
		k.event(pod, corev1.EventTypeWarning, "FieldsIgnored",
			"The resources.limits of container %s have no effect on this node, which runs pods as processes: %s", spec.Name, cause)
	}
}
