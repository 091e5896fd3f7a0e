package builtin

import (
	"context"
	"errors"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// RuntimeClasses gives a new pod what its RuntimeClass says of it: what it costs beside its containers (KEP-688), and to which nodes it may go. It
// refuses a pod whose class does not exist, and one that states another cost. c must be able to get RuntimeClasses.
func RuntimeClasses(c client.Client) admission.Plugin {
	classOf := func(ctx context.Context, r *admission.Request) (*corev1.Pod, *nodev1.RuntimeClass, error) {
		p, ok := r.Object.(*corev1.Pod)
		if !ok || r.Subresource != "" || r.Verb != client.Create {
			return nil, nil, nil
		}
		if p.Spec.RuntimeClassName == nil {
			return p, &nodev1.RuntimeClass{}, nil
		}
		class, err := client.For(c, kind.RuntimeClass).Get(ctx, "", *p.Spec.RuntimeClassName)
		if apierrors.IsNotFound(err) {
			err = admission.Forbidden(r, fmt.Sprintf("pod rejected: RuntimeClass %q not found", *p.Spec.RuntimeClassName))
		}
		return p, class, err
	}
	return admission.Plugin{
		Name: "RuntimeClass",
		Mutate: func(ctx context.Context, r *admission.Request) error {
			p, class, err := classOf(ctx, r)
			if p == nil || err != nil {
				return err
			}
			if err := placeByClass(&p.Spec, class); err != nil {
				return admission.Forbidden(r, err.Error())
			}
			return nil
		},
		Validate: func(ctx context.Context, r *admission.Request) error {
			p, class, err := classOf(ctx, r)
			switch {
			case p == nil || err != nil:
				return err
			case class.Overhead == nil && p.Spec.Overhead != nil:
				return admission.Forbidden(r, "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead")
			case class.Overhead != nil && !equality.Semantic.DeepEqual(class.Overhead.PodFixed, p.Spec.Overhead):
				return admission.Forbidden(r, errOverhead.Error())
			}
			return nil
		},
	}
}

var errOverhead = errors.New("pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead")

// placeByClass writes what a class says into a pod. Errors have kube-apiserver's words.
func placeByClass(s *corev1.PodSpec, class *nodev1.RuntimeClass) error {
	if o := class.Overhead; o != nil {
		if len(s.Overhead) > 0 && !equality.Semantic.DeepEqual(o.PodFixed, s.Overhead) {
			return errOverhead
		}
		s.Overhead = o.PodFixed.DeepCopy()
	}
	if class.Scheduling == nil {
		return nil
	}
	selector := maps.Clone(class.Scheduling.NodeSelector)
	for key, value := range s.NodeSelector {
		if other, ok := selector[key]; ok && other != value {
			return fmt.Errorf("conflict: runtimeClass.scheduling.nodeSelector[%s] = %s; pod.spec.nodeSelector[%s] = %s", key, other, key, value)
		}
		if selector == nil {
			selector = map[string]string{}
		}
		selector[key] = value
	}
	s.NodeSelector = selector
	s.Tolerations = mergeTolerations(append(s.Tolerations[:len(s.Tolerations):len(s.Tolerations)], class.Scheduling.Tolerations...))
	return nil
}

// mergeTolerations leaves out those that another one has as well, and of identical ones all but the first.
func mergeTolerations(all []corev1.Toleration) []corev1.Toleration {
	var merged []corev1.Toleration
next:
	for i := range all {
		for j := range merged {
			if toleratesAll(&merged[j], &all[i]) {
				continue next
			}
		}
		for j := i + 1; j < len(all); j++ {
			if toleratesAll(&all[j], &all[i]) && !same(all[i], all[j]) {
				continue next
			}
		}
		merged = append(merged, *all[i].DeepCopy())
	}
	return merged
}

// toleratesAll reports whether t tolerates everything that less does.
func toleratesAll(t, less *corev1.Toleration) bool {
	switch {
	case equality.Semantic.DeepEqual(t, less):
		return true
	case t.Key != less.Key && (t.Key != "" || t.Operator != corev1.TolerationOpExists):
		return false
	case t.Effect != less.Effect && t.Effect != "":
		return false
	case t.Effect == corev1.TaintEffectNoExecute && t.TolerationSeconds != nil && (less.TolerationSeconds == nil || *less.TolerationSeconds > *t.TolerationSeconds):
		return false
	case t.Operator == corev1.TolerationOpExists:
		return true
	}
	return (t.Operator == "" || t.Operator == corev1.TolerationOpEqual) && less.Operator == corev1.TolerationOpEqual && t.Value == less.Value
}
