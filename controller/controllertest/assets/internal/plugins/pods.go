package plugins

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// onPod calls f for creates and updates of pods, but not of their subresources. old is nil on create.
func onPod(f func(ctx context.Context, r *admission.Request, pod, old *corev1.Pod) error) func(context.Context, *admission.Request) error {
	return func(ctx context.Context, r *admission.Request) error {
		pod, ok := r.Object.(*corev1.Pod)
		if !ok || r.Subresource != "" {
			return nil
		}
		old, _ := r.Old.(*corev1.Pod)
		return f(ctx, r, pod, old)
	}
}

// AlwaysPullImages sets the pull policy of new pods, and of pods that get a new image, to Always.
func AlwaysPullImages() admission.Plugin {
	// visit calls f with the path of each pull policy that must be Always.
	visit := func(pod, old *corev1.Pod, f func(*field.Path, *corev1.PullPolicy) error) error {
		if old != nil && !slices.ContainsFunc(images(pod), func(image string) bool { return !slices.Contains(images(old), image) }) {
			return nil
		}
		spec := field.NewPath("spec")
		var first error
		check := func(at *field.Path, policy *corev1.PullPolicy) {
			if *policy != corev1.PullAlways && first == nil {
				first = f(at, policy)
			}
		}
		for i := range pod.Spec.InitContainers {
			check(spec.Child("initContainers").Index(i).Child("imagePullPolicy"), &pod.Spec.InitContainers[i].ImagePullPolicy)
		}
		for i := range pod.Spec.Containers {
			check(spec.Child("containers").Index(i).Child("imagePullPolicy"), &pod.Spec.Containers[i].ImagePullPolicy)
		}
		for i, v := range pod.Spec.Volumes {
			if v.Image != nil {
				check(spec.Child("volumes").Index(i).Child("image", "pullPolicy"), &v.Image.PullPolicy)
			}
		}
		return first
	}
	return admission.Plugin{
		Name: "AlwaysPullImages",
		Mutate: onPod(func(_ context.Context, _ *admission.Request, pod, old *corev1.Pod) error {
			return visit(pod, old, func(_ *field.Path, policy *corev1.PullPolicy) error {
				*policy = corev1.PullAlways
				return nil
			})
		}),
		Validate: onPod(func(_ context.Context, r *admission.Request, pod, old *corev1.Pod) error {
			return visit(pod, old, func(at *field.Path, policy *corev1.PullPolicy) error {
				return admission.Forbidden(r, field.NotSupported(at, *policy, []corev1.PullPolicy{corev1.PullAlways}).Error())
			})
		}),
	}
}

func images(pod *corev1.Pod) (all []string) {
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		all = append(all, c.Image)
	}
	return all
}

// LimitPodHardAntiAffinityTopology rejects required pod anti-affinity over any topology but the host.
func LimitPodHardAntiAffinityTopology() admission.Plugin {
	return admission.Plugin{Name: "LimitPodHardAntiAffinityTopology", Validate: onPod(func(_ context.Context, r *admission.Request, pod, _ *corev1.Pod) error {
		if pod.Spec.Affinity == nil || pod.Spec.Affinity.PodAntiAffinity == nil {
			return nil
		}
		for _, term := range pod.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
			if term.TopologyKey != corev1.LabelHostname {
				return admission.Forbidden(r, fmt.Sprintf("affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey %s but only key %s is allowed",
					term.TopologyKey, corev1.LabelHostname))
			}
		}
		return nil
	})}
}

// PodNodeSelector adds the node selector in a namespace's annotation to its new pods, and rejects pods that contradict it.
func PodNodeSelector(c client.Client) admission.Plugin {
	selector := func(ctx context.Context, r *admission.Request, pod *corev1.Pod) (labels.Set, error) {
		ns, err := client.For(c, kind.Namespace).Get(ctx, "", r.Namespace)
		if err != nil {
			return nil, err
		}
		set, err := labels.ConvertSelectorToLabelsMap(ns.Annotations["scheduler.alpha.kubernetes.io/node-selector"])
		if err == nil && labels.Conflicts(set, pod.Spec.NodeSelector) {
			err = admission.Forbidden(r, "pod node label selector conflicts with its namespace node label selector")
		}
		return set, err
	}
	return admission.Plugin{
		Name: "PodNodeSelector",
		Mutate: onPod(func(ctx context.Context, r *admission.Request, pod, old *corev1.Pod) error {
			if old != nil {
				return nil
			}
			set, err := selector(ctx, r, pod)
			if err == nil && len(set) > 0 {
				maps.Copy(set, pod.Spec.NodeSelector)
				pod.Spec.NodeSelector = set
			}
			return err
		}),
		Validate: onPod(func(ctx context.Context, r *admission.Request, pod, old *corev1.Pod) error {
			if old != nil {
				return nil
			}
			_, err := selector(ctx, r, pod)
			return err
		}),
	}
}

// ServiceAccountExists rejects a new pod whose service account does not exist. It goes before builtin.ServiceAccount,
// which would create a missing default account; kube-apiserver leaves that to a controller.
func ServiceAccountExists(c client.Client) admission.Plugin {
	return admission.Plugin{Name: "ServiceAccount", Mutate: onPod(func(ctx context.Context, r *admission.Request, pod, old *corev1.Pod) error {
		const name = "default"
		_, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
		usesOtherAccount := pod.Spec.ServiceAccountName != "" && pod.Spec.ServiceAccountName != name
		if old != nil || mirror || usesOtherAccount {
			return nil
		}
		if _, err := client.For(c, kind.Namespace).Get(ctx, "", r.Namespace); err != nil {
			return client.IgnoreNotFound(err) // NamespaceLifecycle reports it
		}
		_, err := client.For(c, kind.ServiceAccount).Get(ctx, r.Namespace, name)
		if apierrors.IsNotFound(err) {
			return admission.Forbidden(r, fmt.Sprintf("error looking up service account %s/%s: serviceaccount %q not found", r.Namespace, name, name))
		}
		return err
	})}
}

// PodGroupProtection gives new PodGroups the finalizer that keeps them while they have pods.
func PodGroupProtection() admission.Plugin {
	const finalizer = "scheduling.k8s.io/podgroup-protection"
	return admission.Plugin{Name: "PodGroupProtection", Mutate: func(_ context.Context, r *admission.Request) error {
		if r.Verb == client.Create && r.Kind.GroupResource() == schedulingv1beta1.Resource("podgroups") && !slices.Contains(r.Object.GetFinalizers(), finalizer) {
			r.Object.SetFinalizers(append(r.Object.GetFinalizers(), finalizer))
		}
		return nil
	}}
}
