package plugins

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// The plugins in this file do what kube-apiserver does in its storage layer. They belong at the end of the chain.

// NoGarbageCollector implements --enable-garbage-collector=false: a delete neither adds nor removes the finalizers of the
// garbage collector, whatever its propagation policy.
func NoGarbageCollector() admission.Plugin {
	return admission.Plugin{Name: "NoGarbageCollector", Mutate: func(_ context.Context, r *admission.Request) error {
		if r.Verb != client.Delete {
			return nil
		}
		policy := metav1.DeletePropagationBackground
		switch has := r.Old.GetFinalizers(); {
		case slices.Contains(has, metav1.FinalizerOrphanDependents):
			policy = metav1.DeletePropagationOrphan
		case slices.Contains(has, metav1.FinalizerDeleteDependents):
			policy = metav1.DeletePropagationForeground
		}
		r.Delete.PropagationPolicy, r.Delete.OrphanDependents = &policy, nil //nolint:staticcheck // clients still send it
		return nil
	}}
}

// MaxTokenExpiration shortens the lifetime of service account tokens to a limit, with a warning.
func MaxTokenExpiration(limit time.Duration) admission.Plugin {
	most := int64(limit.Seconds())
	return admission.Plugin{Name: "MaxTokenExpiration", Mutate: func(_ context.Context, r *admission.Request) error {
		if t, ok := r.Object.(*authenticationv1.TokenRequest); ok && t.Spec.ExpirationSeconds != nil && *t.Spec.ExpirationSeconds > most {
			r.Warnings = append(r.Warnings, fmt.Sprintf("requested expiration of %d seconds shortened to %d seconds", *t.Spec.ExpirationSeconds, most))
			t.Spec.ExpirationSeconds = new(most)
		}
		return nil
	}}
}

// IPAddresses keeps an IPAddress object for each cluster IP of a Service, from before the client gets its response.
// Keelson allocates addresses without them, so a write that a user's webhook rejects only leaves the object out.
func IPAddresses(c client.Client) admission.Plugin {
	addresses := client.For(c, kind.IPAddress)
	return admission.Plugin{Name: "IPAddresses", Validate: func(ctx context.Context, r *admission.Request) error {
		now, before := clusterIPs(r.Object), clusterIPs(r.Old)
		if slices.Equal(now, before) && (len(now) == 0 || r.Old.GetDeletionTimestamp() == nil) {
			return nil
		}
		r.OnWritten(func(int64) {
			for _, ip := range now[min(len(now), len(before)):] {
				family := corev1.IPv4Protocol
				if ip.Is6() {
					family = corev1.IPv6Protocol
				}
				_, _ = addresses.Create(ctx, &networkingv1.IPAddress{
					ObjectMeta: metav1.ObjectMeta{Name: ip.String(), Labels: map[string]string{
						networkingv1.LabelIPAddressFamily: string(family), networkingv1.LabelManagedBy: "ipallocator.k8s.io",
					}},
					Spec: networkingv1.IPAddressSpec{ParentRef: &networkingv1.ParentReference{Resource: "services", Namespace: r.Namespace, Name: r.Object.GetName()}},
				})
			}
			if len(before) == 0 {
				return
			}
			svc, err := client.For(c, kind.Service).Get(ctx, r.Namespace, r.Name) // a finalizer may keep a deleted Service
			for _, ip := range before {
				if apierrors.IsNotFound(err) || (err == nil && !slices.Contains(clusterIPs(svc), ip)) {
					_ = addresses.Delete(ctx, "", ip.String())
				}
			}
		})
		return nil
	}}
}

// clusterIPs returns the addresses of a Service, and none for any other object.
func clusterIPs(obj kind.Instance) (out []netip.Addr) {
	if svc, _ := obj.(*corev1.Service); svc != nil {
		for _, text := range svc.Spec.ClusterIPs {
			if ip, err := netip.ParseAddr(text); err == nil {
				out = append(out, ip)
			}
		}
	}
	return out
}
