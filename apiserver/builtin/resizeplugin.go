package builtin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

// feasibleResizes rejects a resize that the pod's node could not carry out even if it ran no other pod.
func feasibleResizes(c client.Client) admission.Plugin {
	return admission.Plugin{Name: "PodResizeValidator", Validate: func(ctx context.Context, r *admission.Request) error {
		p, ok := r.Object.(*corev1.Pod)
		resize := ok && r.Subresource == "resize" && r.Old != nil
		if !resize || p.Spec.NodeName == "" || p.Generation == r.Old.GetGeneration() {
			return nil
		}
		node, err := client.For(c, kind.Node).Get(ctx, "", p.Spec.NodeName)
		if apierrors.IsNotFound(err) {
			return admission.Forbidden(r, fmt.Sprintf("node %q not found", p.Spec.NodeName))
		}
		if err != nil {
			return err
		}
		if os, ok := node.Labels[corev1.LabelOSStable]; ok && os != string(corev1.Linux) {
			return withCause(admission.Forbidden(r, fmt.Sprintf("pod resize is only supported on linux nodes, node %q is %q", node.Name, os)), "UnsupportedPlatform")
		}
		requests, allocatable := podresources.Requests(&p.Spec), node.Status.Allocatable
		var short []string
		if want, have := requests.Cpu(), allocatable.Cpu(); want.Cmp(*have) > 0 {
			short = append(short, fmt.Sprintf("cpu, requested: %d, allocatable: %d", want.MilliValue(), have.MilliValue()))
		}
		if want, have := requests.Memory(), allocatable.Memory(); want.Cmp(*have) > 0 {
			short = append(short, fmt.Sprintf("memory, requested: %d, allocatable: %d", want.Value(), have.Value()))
		}
		if len(short) == 0 {
			return nil
		}
		return withCause(admission.Forbidden(r, "node didn't have enough allocatable resources: "+strings.Join(short, "; ")), "NodeCapacity")
	}}
}

// withCause adds a cause that clients can test for to a status error.
func withCause(err error, cause metav1.CauseType) error {
	var status *apierrors.StatusError
	if errors.As(err, &status) && status.ErrStatus.Details != nil {
		status.ErrStatus.Details.Causes = append(status.ErrStatus.Details.Causes, metav1.StatusCause{Type: cause})
	}
	return err
}
