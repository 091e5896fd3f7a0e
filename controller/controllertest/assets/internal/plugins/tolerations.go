package plugins

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

// DefaultTolerationSeconds is like builtin.DefaultTolerations, with other durations.
func DefaultTolerationSeconds(defaults admission.Plugin, notReady, unreachable int64) admission.Plugin {
	seconds := map[string]int64{corev1.TaintNodeNotReady: notReady, corev1.TaintNodeUnreachable: unreachable}
	return admission.Plugin{Name: "DefaultTolerationSeconds", Mutate: onPod(func(ctx context.Context, r *admission.Request, pod, _ *corev1.Pod) error {
		given := len(pod.Spec.Tolerations)
		err := defaults.Mutate(ctx, r)
		for i := given; i < len(pod.Spec.Tolerations); i++ {
			pod.Spec.Tolerations[i].TolerationSeconds = new(seconds[pod.Spec.Tolerations[i].Key])
		}
		return err
	})}
}

// ExtendedResourceToleration lets a pod tolerate the NoSchedule taints that are named after the extended resources it requests.
func ExtendedResourceToleration() admission.Plugin {
	return admission.Plugin{Name: "ExtendedResourceToleration", Mutate: onPod(func(_ context.Context, _ *admission.Request, pod, _ *corev1.Pod) error {
		var names []string
		for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			for resource := range c.Resources.Requests {
				if name := string(resource); strings.Contains(name, "/") && !strings.Contains(name, corev1.ResourceDefaultNamespacePrefix) {
					names = append(names, name)
				}
			}
		}
		slices.Sort(names)
		for _, name := range names {
			want := corev1.Toleration{Key: name, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule}
			if !slices.ContainsFunc(pod.Spec.Tolerations, func(t corev1.Toleration) bool { return t.MatchToleration(&want) }) {
				pod.Spec.Tolerations = append(pod.Spec.Tolerations, want)
			}
		}
		return nil
	})}
}

// PodTolerationRestriction gives new pods the default tolerations in their namespace's annotations, and rejects tolerations
// that the namespace's allow list does not cover.
func PodTolerationRestriction(c client.Client) admission.Plugin {
	annotation := func(ctx context.Context, namespace, name string) (list []corev1.Toleration, err error) {
		ns, err := client.For(c, kind.Namespace).Get(ctx, "", namespace)
		if err != nil {
			return nil, err
		}
		key := "scheduler.alpha.kubernetes.io/" + name
		if text := ns.Annotations[key]; text != "" {
			if err := json.Unmarshal([]byte(text), &list); err != nil {
				return nil, fmt.Errorf("namespace %s: annotation %s: %w", namespace, key, err)
			}
		}
		return list, nil
	}
	return admission.Plugin{
		Name: "PodTolerationRestriction",
		Mutate: onPod(func(ctx context.Context, r *admission.Request, pod, old *corev1.Pod) (err error) {
			var extra []corev1.Toleration
			if old == nil {
				if extra, err = annotation(ctx, r.Namespace, "defaultTolerations"); err != nil {
					return err
				}
			}
			if podresources.QOSClass(&pod.Spec) != corev1.PodQOSBestEffort {
				extra = append(extra, corev1.Toleration{Key: corev1.TaintNodeMemoryPressure, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule})
			}
			if len(extra) > 0 {
				pod.Spec.Tolerations = withoutRedundant(slices.Concat(pod.Spec.Tolerations, extra))
			}
			return nil
		}),
		Validate: onPod(func(ctx context.Context, r *admission.Request, pod, _ *corev1.Pod) error {
			allowed, err := annotation(ctx, r.Namespace, "tolerationsWhitelist")
			if err != nil || len(allowed) == 0 {
				return err
			}
			for _, t := range pod.Spec.Tolerations {
				if !slices.ContainsFunc(allowed, func(a corev1.Toleration) bool { return covers(a, t) }) {
					return errors.New("pod tolerations (possibly merged with namespace default tolerations) conflict with its namespace whitelist")
				}
			}
			return nil
		}),
	}
}

// withoutRedundant drops the tolerations that another one covers, and keeps the first of equal ones.
func withoutRedundant(all []corev1.Toleration) (kept []corev1.Toleration) {
	for i, t := range all {
		if !slices.ContainsFunc(kept, func(k corev1.Toleration) bool { return covers(k, t) }) &&
			!slices.ContainsFunc(all[i+1:], func(later corev1.Toleration) bool { return covers(later, t) && !equality.Semantic.DeepEqual(later, t) }) {
			kept = append(kept, t)
		}
	}
	return kept
}

// covers reports whether wide tolerates everything that t does.
func covers(wide, t corev1.Toleration) bool {
	exists := wide.Operator == corev1.TolerationOpExists
	switch {
	case equality.Semantic.DeepEqual(wide, t):
		return true
	case wide.Key != t.Key && (wide.Key != "" || !exists), wide.Effect != "" && wide.Effect != t.Effect:
		return false
	case wide.Effect == corev1.TaintEffectNoExecute && expiresBefore(wide, t):
		return false
	}
	return exists || (t.Operator == corev1.TolerationOpEqual && t.Value == wide.Value)
}

func expiresBefore(a, b corev1.Toleration) bool {
	return a.TolerationSeconds != nil && (b.TolerationSeconds == nil || *b.TolerationSeconds > *a.TolerationSeconds)
}
