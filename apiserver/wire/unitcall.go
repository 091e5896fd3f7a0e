package wire

import (
	"errors"
	"fmt"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/unitcall"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/private"
)

// unitCall is a request from a unit to a kind.Handler with an Audience.
type unitCall struct {
	*unitcall.Caller
	kind      *kind.Kind // of the handler
	anyObject bool
}

// identifyUnit returns nil unless a request has a unit's token and goes to a handler with an Audience. No authenticator accepts such a
// token, so it grants no other access. It takes precedence over other credentials, or an agent's certificate could hide an invalid token.
func (h *Handler) identifyUnit(r *http.Request, segments []string) (*unitCall, error) {
	verify := private.Of(h).VerifyUnit
	p, ok := parseResource(segments)
	if verify == nil || !ok || p.subresource == "" {
		return nil, nil
	}
	served, version := h.served.Load(), schema.GroupVersion{Group: p.group, Version: p.version}
	k, ok := served.kinds.ByResource(version.WithResource(p.resource))
	if !ok || k.Handlers[p.subresource].Audience == "" {
		return nil, nil
	}
	token, ok := authn.BearerToken(r)
	if !ok || routeOf(r) != nil || served.delegate(version) != nil {
		return nil, nil
	}
	caller, err := verify(r.Context(), token, k.Handlers[p.subresource].Audience)
	switch {
	case errors.Is(err, authn.ErrInvalid):
		return nil, apierrors.NewUnauthorized(err.Error())
	case apierrors.IsServiceUnavailable(err):
		return nil, err
	case err != nil:
		return nil, apierrors.NewServiceUnavailable("cannot verify the unit's token: " + err.Error())
	case caller == nil:
		return nil, nil
	}
	return &unitCall{Caller: caller, kind: k, anyObject: k.Handlers[p.subresource].AnyObject}, nil
}

// confine returns the request with its unit, or a 403 status. These limits hold whatever an authorizer would allow.
func (c *unitCall) confine(r *http.Request, segments []string) (*http.Request, error) {
	a := requested(r, segments, c.User)
	ownKind := c.Unit.GetObjectKind().GroupVersionKind().GroupKind() == c.kind.GroupVersionKind().GroupKind()
	switch own := c.Unit.GetNamespace(); {
	case r.Header.Get("Impersonate-User") != "":
		return nil, authz.Forbidden(a, "a unit cannot impersonate a user")
	case r.Header.Get(wellknown.FenceHeader) != "":
		return nil, authz.Forbidden(a, "a unit cannot send the header "+wellknown.FenceHeader)
	case c.kind.Namespaced && own == "":
		return nil, authz.Forbidden(a, "a cluster-scoped unit may call only cluster-scoped objects")
	case c.kind.Namespaced && own != a.Namespace:
		return nil, authz.Forbidden(a, fmt.Sprintf("a unit may call only objects in its own namespace, %q", own))
	case !c.anyObject && (!ownKind || a.Name != c.Unit.GetName()):
		return nil, authz.Forbidden(a, "a unit may call only its own object, unless the handler has AnyObject")
	}
	return r.WithContext(unitcall.With(r.Context(), c.Unit, &a)), nil
}
