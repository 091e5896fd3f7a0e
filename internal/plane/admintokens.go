package plane

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// serveMemberTokens lists, creates and revokes the tokens for members.
func (c *Core) serveMemberTokens(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx := r.Context()
	id, single := strings.CutPrefix(r.URL.Path, adminapi.MemberTokensPath+"/")
	switch {
	case single && r.Method == http.MethodDelete:
		found, err := membership.RevokeToken(ctx, c.Store, id)
		if err != nil {
			return nil, err
		}
		if !found {
			message := fmt.Sprintf("no member token has the ID %q: GET %s lists them", id, adminapi.MemberTokensPath)
			return nil, refusal(http.StatusNotFound, metav1.StatusReasonNotFound, message)
		}
		c.record(r, user, "revoked a member token", "token", id)
		return success(), nil
	case single:
		return nil, wrongMethod(r, "DELETE")
	case r.Method == http.MethodDelete:
		if err := c.RevokeMemberTokens(ctx); err != nil {
			return nil, err
		}
		c.record(r, user, "revoked all member tokens", "token", "*")
		return success(), nil
	case r.Method == http.MethodGet:
		tokens, err := membership.Tokens(ctx, c.Store)
		return map[string]any{"items": tokens}, err
	}
	return c.createMemberToken(w, r, user)
}

func (c *Core) createMemberToken(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var request adminapi.TokenRequest
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	if err := checkTTL(request); err != nil {
		return nil, err
	}
	if err := c.checkGrowth(); err != nil {
		return nil, refusal(http.StatusConflict, metav1.StatusReasonConflict, err.Error())
	}
	servers, err := c.Servers(r.Context())
	if err != nil {
		return nil, err
	}
	token, err := membership.NewToken(r.Context(), c.Store, request.TTL.Duration)
	if err != nil {
		return nil, err
	}
	c.record(r, user, "created a member token", "token", token.ID)
	return adminapi.Token{ID: token.ID, Expires: token.Expires, Token: token.Secret, CAHash: c.Credentials.Hash(), Servers: servers}, nil
}

func checkTTL(request adminapi.TokenRequest) error {
	if ttl := request.TTL.Duration; ttl < time.Second {
		return fmt.Errorf(`%w: ttl is %s: want how long the token is valid, as in {"ttl":"1h"}`, clusterpki.ErrInvalid, ttl)
	}
	return nil
}

// AdmitNodes lets administrators get node tokens, which newToken creates. Call it before ServeAPI.
func (c *Core) AdmitNodes(newToken func(ctx context.Context, valid time.Duration) (string, error)) {
	c.nodeToken = newToken
}

// serveJoinToken creates a bootstrap token, for a user who could create its Secret.
func (c *Core) serveJoinToken(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx := r.Context()
	secrets := authz.Attributes{User: user, Verb: "create", Version: "v1", Resource: "secrets", Namespace: metav1.NamespaceSystem}
	if err := c.require(r, secrets, "the permission to create Secrets in kube-system"); err != nil {
		return nil, err
	}
	var request adminapi.JoinTokenRequest
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	if err := checkTTL(request.TokenRequest); err != nil {
		return nil, err
	}
	servers, serversErr := c.Servers(ctx)
	hash, hashErr := c.CAHash(ctx)
	if err := cmp.Or(serversErr, hashErr); err != nil {
		return nil, err
	}
	expires := time.Now().Add(request.TTL.Duration).UTC().Truncate(time.Second)
	token, err := c.joinToken(r, user, request)
	if err != nil {
		return nil, err
	}
	id, _, _ := strings.Cut(token, ".")
	c.record(r, user, "created a token for "+request.Resource, "token", id)
	return adminapi.Token{ID: id, Expires: expires, Token: token, CAHash: hash, Servers: servers}, nil
}

func (c *Core) joinToken(r *http.Request, user authn.User, request adminapi.JoinTokenRequest) (string, error) {
	var known []string
	for _, a := range c.cfg.Agents {
		if a.Kind.String() == request.Resource {
			return c.AgentToken(r.Context(), a.Kind, request.TTL.Duration, request.Limits)
		}
		known = append(known, a.Kind.String())
	}
	if c.nodeToken != nil {
		known = append(known, "nodes")
	}
	forGateways := request.Resource == gatewayapi.Resource
	if !forGateways && (c.nodeToken == nil || request.Resource != "nodes") {
		return "", fmt.Errorf("%w: resource is %q, but this cluster's machines are %q", clusterpki.ErrInvalid, request.Resource, known)
	}
	if !request.Limits.IsZero() {
		return "", fmt.Errorf("%w: only a token for agents can have limits", clusterpki.ErrInvalid)
	}
	if forGateways {
		return c.GatewayToken(r.Context(), request.TTL.Duration)
	}
	if err := c.requireAdministrator(r, user); err != nil { // the first such token also creates RBAC roles
		return "", err
	}
	return c.nodeToken(r.Context(), request.TTL.Duration)
}
