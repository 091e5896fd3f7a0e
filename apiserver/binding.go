package apiserver

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// bind assigns a pod to a node: the pods/binding subresource. The answer has no object, as upstream's.
func (c *call) bind(ctx context.Context) (*client.Response, error) {
	binding, ok := c.req.Object.(*corev1.Binding)
	if !ok {
		return nil, badRequest("create pods/binding: the object is a %T, must be a *core/v1.Binding", c.req.Object)
	}
	if err := checkNameParameter(c.req.Name); err != nil {
		return nil, err
	}
	sent, err := c.admitSent(ctx, binding)
	if err != nil {
		return nil, err
	}
	if binding, ok = sent.(*corev1.Binding); !ok {
		return nil, replaced(sent)
	}
	if c.kind.Is(kind.Binding.Kind()) { // The resource bindings is the older form of pods/binding. Only admission tells them apart.
		now := c.server.served.Load()
		pods, ok := now.kinds.Find(kind.Pod.Kind())
		if !ok {
			return nil, c.noSubresource()
		}
		c.kind, c.cache = pods, now.cache(pods)
		c.req.Kind, c.req.Subresource = pods, subBinding
	}
	if errs := validateBinding(&binding.Target); len(errs) > 0 {
		return nil, invalid(c.kind, c.req.Name, errs)
	}
	_, err = c.modify(ctx, func(old kind.Instance) (kind.Instance, error) {
		pod, ok := c.kind.Copy(old).(*corev1.Pod)
		if !ok {
			return nil, badRequest("%s cannot be bound: they are stored as %T", c.kind, old)
		}
		switch key := c.cache.key(c.req.Namespace, c.req.Name); {
		case binding.UID != "" && binding.UID != pod.UID:
			return nil, conflict(c.kind, c.req.Name, textOtherUID, key, binding.UID, pod.UID)
		case binding.ResourceVersion != "" && binding.ResourceVersion != pod.ResourceVersion:
			return nil, conflict(c.kind, c.req.Name, textOtherVersion, key, binding.ResourceVersion, pod.ResourceVersion)
		}
		if why := unbindable(pod); why != nil {
			return nil, apierrors.NewConflict(schema.GroupResource{Resource: "pods/binding"}, c.req.Name, why)
		}
		pod.Spec.NodeName, pod.Status.NominatedNodeName = binding.Target.Name, ""
		pod.Annotations = with(pod.Annotations, binding.Annotations)
		pod.Labels = with(pod.Labels, binding.Labels)
		setScheduled(pod)
		return pod, nil
	})
	if err != nil {
		return nil, err
	}
	return &client.Response{Created: true}, nil
}

func validateBinding(target *corev1.ObjectReference) field.ErrorList {
	at := field.NewPath("target")
	var errs field.ErrorList
	if target.Kind != "" && target.Kind != "Node" {
		errs = append(errs, field.NotSupported(at.Child("kind"), target.Kind, []string{"Node", "<empty>"}))
	}
	if target.Name == "" {
		return append(errs, field.Required(at.Child("name"), ""))
	}
	if len(errs) == 0 {
		for _, msg := range validation.NameIsDNSSubdomain(target.Name, false) {
			errs = append(errs, field.Invalid(at.Child("name"), target.Name, msg))
		}
	}
	return errs
}

// unbindable says why a pod can't be assigned to a node, in upstream's words.
func unbindable(pod *corev1.Pod) error {
	switch {
	case pod.DeletionTimestamp != nil:
		return fmt.Errorf("pod %s is being deleted, cannot be assigned to a host", pod.Name)
	case pod.Spec.NodeName != "":
		return fmt.Errorf("pod %s is already assigned to node %q", pod.Name, pod.Spec.NodeName)
	case len(pod.Spec.SchedulingGates) > 0:
		return fmt.Errorf("pod %s has non-empty .spec.schedulingGates", pod.Name)
	}
	return nil
}

// with is a map with the entries of another one, which win.
func with(m, more map[string]string) map[string]string {
	if len(more) == 0 {
		return m
	}
	if m == nil {
		m = make(map[string]string, len(more))
	}
	maps.Copy(m, more)
	return m
}

// setScheduled makes the pod's PodScheduled condition true.
func setScheduled(pod *corev1.Pod) {
	i := slices.IndexFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodScheduled })
	if i < 0 {
		pod.Status.Conditions = append(pod.Status.Conditions, corev1.PodCondition{Type: corev1.PodScheduled})
		i = len(pod.Status.Conditions) - 1
	}
	since := now()
	if was := pod.Status.Conditions[i]; was.Status == corev1.ConditionTrue {
		since = was.LastTransitionTime
	}
	pod.Status.Conditions[i] = corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionTrue, LastTransitionTime: since}
}
