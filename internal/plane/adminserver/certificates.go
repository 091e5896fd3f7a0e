package adminserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Authority is the control plane's CA. The methods are as in package controlplane.
type Authority interface {
	RotateCA(ctx context.Context, step adminapi.CARotation) error
	CAStatus(ctx context.Context) (adminapi.CAStatus, error)
	Revoke(ctx context.Context, user string, force bool) error
	KubeconfigValidFor(ctx context.Context, user authn.User, valid time.Duration) (https.Kubeconfig, error)
}

// Certificates serves the rotation of the CA, revocations and kubeconfigs.
type Certificates struct {
	Authority Authority
	Lifetime  time.Duration // of a kubeconfig, by default
	Servers   func(context.Context) ([]string, error)
	HasLeader func() bool // whether the store has one

	*guard
}

func (c *Certificates) serveCA(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	if r.Method == http.MethodPost {
		var step adminapi.CARotation
		if err := decodeStrictly(w, r, &step); err != nil {
			return nil, err
		}
		if err := c.Authority.RotateCA(r.Context(), step); err != nil {
			return nil, err
		}
		c.record(r, user, "took a step in rotating the CA", "step", step.Step)
	}
	return c.Authority.CAStatus(r.Context())
}

func (c *Certificates) serveRevoke(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var revoke adminapi.Revocation
	if err := decodeStrictly(w, r, &revoke); err != nil {
		return nil, err
	}
	if err := c.Authority.Revoke(r.Context(), revoke.User, revoke.Force); err != nil {
		return nil, err
	}
	c.record(r, user, "revoked a user's certificates", "user", revoke.User)
	return success(), nil
}

func (c *Certificates) serveKubeconfig(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var request adminapi.KubeconfigRequest
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	valid := cmp.Or(request.TTL.Duration, c.Lifetime)
	switch {
	case valid < time.Second:
		return nil, fmt.Errorf("%w: ttl is %s: want how long the kubeconfig works, such as 24h", clusterpki.ErrInvalid, valid)
	case request.User == "" || request.User == trust.APIServerUser:
		return nil, fmt.Errorf("%w: user is %q: want a name other than %q", clusterpki.ErrInvalid, request.User, trust.APIServerUser)
	}
	k, err := c.Authority.KubeconfigValidFor(r.Context(), authn.User{Name: request.User, Groups: request.Groups}, valid)
	if err != nil {
		return nil, err
	}
	c.record(r, user, "created a kubeconfig", "user", request.User)
	audit.Annotate(r.Context(), "keelson.dev/groups", strings.Join(request.Groups, ","))
	issued := adminapi.Credentials{CA: string(k.CAData), Certificate: string(k.CertData), Key: string(k.KeyData)}
	if slices.Contains(request.Groups, agentapi.GatewayGroup) && c.HasLeader() {
		issued.Servers, err = c.Servers(r.Context())
	}
	return issued, err
}
