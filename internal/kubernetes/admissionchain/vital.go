package admissionchain

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// ExemptVital keeps a plugin away from the control plane's own writes of its leader Lease and of the API's endpoints. A
// webhook whose pod is gone could otherwise block the very things that are needed to bring the pod back, and a quota could
// stop the controller that counts its usage.
func ExemptVital(p admission.Plugin, leaderLease string) admission.Plugin {
	apiServer, manager := authn.System("kube-apiserver").Name, authn.System("kube-controller-manager").Name
	vital := func(r *admission.Request) bool {
		switch r.User.Name {
		case apiServer:
			return r.User.In(authn.GroupMasters) && (r.Kind.Is(kind.EndpointSlice.Kind()) || r.Kind.Is(kind.Endpoints.Kind()))
		case manager:
			return r.User.In(authn.GroupMasters) && r.Kind.Is(kind.Lease.Kind()) && r.Namespace == metav1.NamespaceSystem &&
				r.Name == leaderLease
		}
		return false
	}
	for _, step := range []*func(context.Context, *admission.Request) error{&p.Mutate, &p.Validate} {
		run := *step
		if run == nil {
			continue
		}
		*step = func(ctx context.Context, r *admission.Request) error {
			if vital(r) {
				return nil
			}
			return run(ctx, r)
		}
	}
	return p
}
