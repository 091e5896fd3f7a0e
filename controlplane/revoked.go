package controlplane

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
)

// denyRevoked denies everything to the holder of a revoked certificate. The API server does not authenticate such a user,
// but a kubelet does, and then asks with a SubjectAccessReview.
type denyRevoked struct {
	credentials *clusterpki.Credentials // nil if the control plane does not listen
}

// Authorize implements authz.Authorizer.
func (d denyRevoked) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	if d.credentials != nil && d.credentials.HolderRevoked(a.User) {
		return authz.Decision{Denied: true, Reason: "the client certificate is revoked"}, nil
	}
	return authz.Decision{}, nil
}

// Rules implements authz.RuleLister, so that the lists of the other authorizers remain complete.
func (denyRevoked) Rules(context.Context, authn.User, string) (authz.Rules, error) {
	return authz.Rules{}, nil
}
