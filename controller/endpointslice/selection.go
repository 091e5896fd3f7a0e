package endpointslice

import (
	"errors"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/controller"
)

// Services and pods are indexed by single labels, so that matching them does not scan the whole namespace.
const (
	bySelector = "endpointslice.selector" // of Services: the first label of their selector
	byLabel    = "metadata.labels"        // of pods: each of their labels
)

func labelIn(namespace, name, value string) string { return namespace + "/" + name + "=" + value }

func (r *reconciler) addSelectionIndices() error {
	return errors.Join(
		r.services.AddIndex(bySelector, func(svc *corev1.Service) []string {
			if len(svc.Spec.Selector) == 0 {
				return nil
			}
			first := slices.Min(slices.Collect(maps.Keys(svc.Spec.Selector)))
			return []string{labelIn(svc.Namespace, first, svc.Spec.Selector[first])}
		}),
		r.pods.AddIndex(byLabel, func(p *corev1.Pod) []string {
			out := make([]string, 0, len(p.Labels))
			for name, value := range p.Labels {
				out = append(out, labelIn(p.Namespace, name, value))
			}
			return out
		}),
	)
}

// servicesOf returns the keys of the Services that select a pod.
func (r *reconciler) servicesOf(p *corev1.Pod) []controller.Key {
	var keys []controller.Key
	for name, value := range p.Labels {
		for _, svc := range r.services.ByIndex(bySelector, labelIn(p.Namespace, name, value)) {
			if labels.SelectorFromSet(svc.Spec.Selector).Matches(labels.Set(p.Labels)) {
				keys = append(keys, controller.KeyOf(svc))
			}
		}
	}
	return keys
}

// podsOf returns the pods that a Service selects and that may be endpoints.
func (r *reconciler) podsOf(svc *corev1.Service) []*corev1.Pod {
	var fewest []*corev1.Pod
	first := true
	for name, value := range svc.Spec.Selector {
		if pods := r.pods.ByIndex(byLabel, labelIn(svc.Namespace, name, value)); first || len(pods) < len(fewest) {
			fewest, first = pods, false
		}
	}
	selector := labels.SelectorFromSet(svc.Spec.Selector)
	return slices.DeleteFunc(fewest, func(p *corev1.Pod) bool { return !wanted(p) || !selector.Matches(labels.Set(p.Labels)) })
}
