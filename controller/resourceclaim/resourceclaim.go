package resourceclaim

import (
	"errors"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/dra"
)

// templateIndex indexes pods by the templates of their claims.
const templateIndex = "resourceclaim/template"

// claimIndex indexes scheduled pods by their claims.
const claimIndex = "resourceclaim/claim"

// New registers the ResourceClaim controllers with m.
func New(m *controller.Manager) error {
	if m == nil {
		return errors.New("resourceclaim: the manager is nil")
	}
	pods, claims := controller.InformerFor(m, kind.Pod), controller.InformerFor(m, kind.ResourceClaim)
	owned, err := controller.OwnedIn(claims)
	if err != nil {
		return err
	}
	if err := errors.Join(pods.AddIndex(templateIndex, templatesOf), pods.AddIndex(claimIndex, claimsOnNode)); err != nil {
		return err
	}
	mk := &maker{
		client: m.Client(), pods: pods, claims: claims, owned: owned, templates: controller.InformerFor(m, kind.ResourceClaimTemplate),
		recorder: m.Recorder("resource_claim"),
	}
	_, err = controller.New(m, "resourceclaim-maker", mk, controller.Config{Workers: 2},
		controller.For(kind.Pod, controller.Where(func(_, now *corev1.Pod) bool { return now != nil && len(now.Spec.ResourceClaims) > 0 })),
		controller.Owns(kind.ResourceClaim, kind.Pod, controller.Where(func(_, now *resourcev1.ResourceClaim) bool { return now == nil })),
		controller.Watches(kind.ResourceClaim, func(c *resourcev1.ResourceClaim) []controller.Key {
			var keys []controller.Key
			for _, p := range pods.ByIndex(claimIndex, controller.KeyOf(c).String()) {
				if !dra.ReservedForPod(c, p) {
					keys = append(keys, controller.KeyOf(p))
				}
			}
			return keys
		}, controller.Where(func(_, now *resourcev1.ResourceClaim) bool { return now != nil && now.Status.Allocation != nil })),
		controller.Watches(kind.ResourceClaimTemplate, func(t *resourcev1.ResourceClaimTemplate) []controller.Key {
			var keys []controller.Key
			for _, p := range pods.ByIndex(templateIndex, t.Namespace+"/"+t.Name) {
				keys = append(keys, controller.KeyOf(p))
			}
			return keys
		}))
	if err != nil {
		return err
	}
	r := &releaser{claims: claims, pods: pods, client: client.For(m.Client(), kind.ResourceClaim), livePods: client.For(m.Client(), kind.Pod)}
	_, err = controller.New(m, "resourceclaim-releaser", r, controller.Config{Workers: 2},
		controller.For(kind.ResourceClaim),
		controller.Watches(kind.Pod, claimsOf, controller.Where(func(_, now *corev1.Pod) bool { return now == nil || done(now) })))
	return err
}

// templatesOf returns the templates of a pod's claims, by namespace and name.
func templatesOf(p *corev1.Pod) []string {
	var out []string
	for _, c := range p.Spec.ResourceClaims {
		if c.ResourceClaimTemplateName != nil {
			out = append(out, p.Namespace+"/"+*c.ResourceClaimTemplateName)
		}
	}
	return out
}

// claimsOf returns the keys of a pod's claims whose names are known.
func claimsOf(p *corev1.Pod) []controller.Key {
	var out []controller.Key
	for i := range p.Spec.ResourceClaims {
		if name, _ := dra.ResourceClaimOf(p, &p.Spec.ResourceClaims[i]); name != "" {
			out = append(out, controller.Key{Namespace: p.Namespace, Name: name})
		}
	}
	return out
}

func claimsOnNode(p *corev1.Pod) []string {
	if p.Spec.NodeName == "" {
		return nil
	}
	var out []string
	for _, key := range claimsOf(p) {
		out = append(out, key.String())
	}
	return out
}

// done reports whether a pod no longer needs devices: it has terminated, or was deleted before it was scheduled.
func done(p *corev1.Pod) bool {
	return controller.PodEnded(p) || (p.DeletionTimestamp != nil && p.Spec.NodeName == "")
}
