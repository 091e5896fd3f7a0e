package adminserver

import (
	"context"
	"fmt"
	"net/http"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// guard authorizes and records requests, for all groups of routes.
type guard struct {
	authorize func(context.Context, authz.Attributes) (authz.Decision, error)
	log       *zap.Logger
}

// requireAdministrator denies all but cluster administrators. A user who supplies a CA, holds a member token or reads a backup can become
// any user, so permission for the route's path is not enough.
func (g *guard) requireAdministrator(r *http.Request, user authn.User) error {
	return g.require(r, authz.Attributes{User: user, Verb: "*", Group: "*", Version: "*", Resource: "*"}, "the role cluster-admin")
}

// require authorizes a request, and audits the decision. permission is a description of the attributes a.
func (g *guard) require(r *http.Request, a authz.Attributes, permission string) error {
	d, err := g.authorize(r.Context(), a)
	audit.Decided(r.Context(), d, err)
	if err != nil || d.Allowed {
		return err
	}
	message := fmt.Sprintf("user %q may not use %s: that takes %s", a.User.Name, r.URL.Path, permission)
	return adminapi.Refusal(http.StatusForbidden, metav1.StatusReasonForbidden, message)
}

// record logs what an administrator has done, and adds it to the audit event. Bodies are not audited, since they hold keys and tokens.
func (g *guard) record(r *http.Request, user authn.User, message, key, value string) {
	g.log.Info(message, zap.String(key, value), zap.String("by", user.Name), logctx.Field(r.Context()))
	audit.Annotate(r.Context(), "keelson.dev/"+key, value)
}

// allows is require for a part of a response, which is left out if it is denied.
func (g *guard) allows(ctx context.Context, a authz.Attributes) bool {
	d, err := g.authorize(ctx, a)
	return err == nil && d.Allowed
}

func attributes(user authn.User, verb string, k *kind.Kind, namespace, name string) authz.Attributes {
	return authz.Attributes{User: user, Verb: verb, Group: k.Group, Version: k.Version, Resource: k.Plural, Namespace: namespace, Name: name}
}
