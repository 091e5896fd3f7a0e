package unitcall

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Caller is a verified unit.
type Caller struct {
	Unit kind.Instance
	User authn.User
}

// Verifier verifies a token for an audience and returns its caller, or nil if the token does not claim to be a unit token. A rejection
// wraps authn.ErrInvalid.
type Verifier func(ctx context.Context, token, audience string) (*Caller, error)

// target is the call for which a token was verified.
type target struct{ user, group, version, resource, subresource, namespace, name string }

func targetOf(a *authz.Attributes) target {
	return target{
		user: a.User.Name, group: a.Group, version: a.Version, resource: a.Resource, subresource: a.Subresource,
		namespace: a.Namespace, name: a.Name,
	}
}

type callKey struct{}

type call struct {
	unit   kind.Instance
	target target
}

// With returns the context of a unit's request.
func With(ctx context.Context, unit kind.Instance, a *authz.Attributes) context.Context {
	return context.WithValue(ctx, callKey{}, &call{unit: unit, target: targetOf(a)})
}

// Unit returns the unit that has sent a request, or nil. That includes any other request that is made with the same context.
func Unit(ctx context.Context, a *authz.Attributes) kind.Instance {
	if c, ok := ctx.Value(callKey{}).(*call); ok && c.target == targetOf(a) {
		return c.unit
	}
	return nil
}
