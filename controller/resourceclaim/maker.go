package resourceclaim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/dra"
)

// maxBase limits the length of a generated name before the hyphen and the random suffix. Claim names are used in places that allow only 63
// characters.
const maxBase = 57

// maker creates the claims of pods.
type maker struct {
	client    client.Client
	pods      *controller.Informer[*corev1.Pod]
	claims    *controller.Informer[*resourcev1.ResourceClaim]
	owned     controller.Owned[*resourcev1.ResourceClaim]
	templates *controller.Informer[*resourcev1.ResourceClaimTemplate]
	recorder  *controller.Recorder
}

// Reconcile implements controller.Reconciler for a pod.
func (r *maker) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	pod, ok := r.pods.Get(key.Namespace, key.Name)
	if !ok || pod.DeletionTimestamp != nil || done(pod) {
		return controller.Result{}, nil
	}
	made := map[string]string{}
	for i := range pod.Spec.ResourceClaims {
		entry := &pod.Spec.ResourceClaims[i]
		if entry.ResourceClaimTemplateName == nil || r.has(pod, entry) {
			continue
		}
		claim, err := r.ensure(ctx, pod, entry)
		if err != nil {
			r.recorder.Event(pod, corev1.EventTypeWarning, "FailedResourceClaimCreation", "PodResourceClaim %s: %v", entry.Name, err)
			return controller.Result{}, fmt.Errorf("claim %s: %w", entry.Name, err)
		}
		made[entry.Name] = claim.Name
	}
	if len(made) > 0 {
		_, err := client.For(r.client, kind.Pod).MutateStatus(ctx, pod.Namespace, pod.Name, func(now *corev1.Pod) error {
			if now.UID == pod.UID {
				now.Status.ResourceClaimStatuses = named(now.Status.ResourceClaimStatuses, made)
			}
			return nil
		})
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	return controller.Result{}, r.reserve(ctx, pod)
}

// has reports whether an entry's claim exists, or is not needed.
func (r *maker) has(pod *corev1.Pod, entry *corev1.PodResourceClaim) bool {
	name, known := dra.ResourceClaimOf(pod, entry)
	if !known || name == "" {
		return known
	}
	claim, ok := r.claims.Get(pod.Namespace, name)
	return ok && dra.ResourceClaimIsFor(pod, entry, claim) == nil
}

// ensure finds an entry's claim, which the pod's status may not name yet, or creates it.
func (r *maker) ensure(ctx context.Context, pod *corev1.Pod, entry *corev1.PodResourceClaim) (*resourcev1.ResourceClaim, error) {
	for _, c := range r.owned.By(pod) {
		if c.Annotations[resourcev1.PodResourceClaimAnnotation] == entry.Name && c.DeletionTimestamp == nil {
			return c, nil
		}
	}
	t, ok := r.templates.Get(pod.Namespace, *entry.ResourceClaimTemplateName)
	if !ok {
		return nil, fmt.Errorf("resource claim template %q not found", *entry.ResourceClaimTemplateName)
	}
	if claim, err := r.recorded(ctx, pod, entry); claim != nil || err != nil {
		return claim, err
	}
	t = t.DeepCopy()
	claim := &resourcev1.ResourceClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, GenerateName: baseName(pod.Name, entry.Name), Labels: t.Spec.Labels, Annotations: t.Spec.Annotations},
		Spec:       t.Spec.Spec,
	}
	metav1.SetMetaDataAnnotation(&claim.ObjectMeta, resourcev1.PodResourceClaimAnnotation, entry.Name)
	controller.SetOwner(pod, claim, kind.Pod.Kind())
	claim, err := client.For(r.client, kind.ResourceClaim).Create(ctx, claim)
	if err != nil {
		return nil, err
	}
	return claim, r.claims.WaitWrite(ctx, claim)
}

// recorded asks the API server for the claim that the pod's status names, or returns nil. Claims have generated names, so
// with a stale cache a second one would be created, and would replace the first.
func (r *maker) recorded(ctx context.Context, pod *corev1.Pod, entry *corev1.PodResourceClaim) (*resourcev1.ResourceClaim, error) {
	now, err := client.For(r.client, kind.Pod).Get(ctx, pod.Namespace, pod.Name)
	if err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	name, _ := dra.ResourceClaimOf(now, entry)
	if name == "" {
		return nil, nil
	}
	claim, err := client.For(r.client, kind.ResourceClaim).Get(ctx, pod.Namespace, name)
	if err != nil || dra.ResourceClaimIsFor(pod, entry, claim) != nil {
		return nil, client.IgnoreNotFound(err)
	}
	return claim, nil
}

// baseName returns the name prefix of an entry's claim. Both parts are shortened if they are too long.
func baseName(pod, entry string) string {
	if n := len(pod) + len(entry) + 2; n > maxBase {
		entry = entry[:max(1, len(entry)*maxBase/n)]
		pod = pod[:min(len(pod), maxBase-len(entry)-2)]
	}
	return strings.TrimRight(pod, "-.") + "-" + strings.TrimRight(entry, "-") + "-"
}

// named adds claim names to those in a pod's status, sorted by entry.
func named(has []corev1.PodResourceClaimStatus, made map[string]string) []corev1.PodResourceClaimStatus {
	out := slices.DeleteFunc(slices.Clone(has), func(s corev1.PodResourceClaimStatus) bool { _, again := made[s.Name]; return again })
	for entry, name := range maps.All(made) {
		out = append(out, corev1.PodResourceClaimStatus{Name: entry, ResourceClaimName: &name})
	}
	slices.SortFunc(out, func(a, b corev1.PodResourceClaimStatus) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// reserve adds a pod to the reservedFor list of its allocated claims. The scheduler normally does that, but the pod may have been bound by
// another client.
func (r *maker) reserve(ctx context.Context, pod *corev1.Pod) error {
	if pod.Spec.NodeName == "" {
		return nil
	}
	for _, key := range claimsOf(pod) {
		claim, ok := r.claims.Get(key.Namespace, key.Name)
		if !ok || claim.Status.Allocation == nil || dra.ReservedForPod(claim, pod) {
			continue
		}
		_, err := client.For(r.client, kind.ResourceClaim).MutateStatus(ctx, key.Namespace, key.Name, func(now *resourcev1.ResourceClaim) error {
			isReservable := now.UID == claim.UID && now.DeletionTimestamp == nil && now.Status.Allocation != nil
			if isReservable && !dra.ReservedForPod(now, pod) {
				now.Status.ReservedFor = append(now.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: pod.Name, UID: pod.UID})
			}
			return nil
		})
		if client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("reserving claim %s: %w", key.Name, err)
		}
	}
	return nil
}
