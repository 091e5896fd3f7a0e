package plane

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/authz/guard"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/unit/gateways"
)

// access holds the authorizers, and the admission plugins that check what an authorizer cannot see.
type access struct {
	authorizer authz.Authorizer
	guards     []admission.Plugin
}

// newAccess asks the application's authorizers first, then those of nodes and agents, then RBAC.
func (c *Core) newAccess(self client.Client) *access {
	nodes, agents := c.Serves("nodes"), len(c.cfg.Agents) > 0
	authorizers := append([]authz.Authorizer{denyRevoked{c.Credentials}, authz.Masters()}, c.cfg.Authorizers...)
	if nodes {
		authorizers = append(authorizers, authz.NewNodes(self))
	}
	if agents {
		authorizers = append(authorizers, c.agents, gateways.Authorizer{})
	}
	rbac := authz.NewRBAC(self)
	a := &access{authorizer: authz.Union(append(authorizers, rbac)...)}
	a.guards = append(a.guards, guard.Escalation(rbac, a.authorizer))
	if nodes {
		a.guards = append(a.guards, guard.NodeRestriction(self, a.authorizer))
	}
	if agents {
		a.guards = append(a.guards, c.agents.Admission())
	}
	a.guards = append(a.guards, guard.Signers(a.authorizer))
	return a
}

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
