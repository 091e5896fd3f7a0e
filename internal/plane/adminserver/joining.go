package adminserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// Admitter admits agents and gateways. The methods are as in package controlplane.
type Admitter interface {
	AgentToken(ctx context.Context, k *kind.Kind, valid time.Duration, limits agentapi.TokenLimits) (string, error)
	GatewayToken(ctx context.Context, valid time.Duration) (string, error)
	HeldEnrollments(ctx context.Context) ([]agent.HeldEnrollment, error)
	DecideEnrollment(ctx context.Context, id string, d agent.Decision) error
}

// Joining serves the tokens for agents, gateways and nodes, and the enrollments that are held.
type Joining struct {
	Admitter  Admitter
	Agents    []agents.Config
	NodeToken func(ctx context.Context, valid time.Duration) (string, error) // nil if no node can join

	// What a machine needs besides its token.
	Servers func(context.Context) ([]string, error)
	CAHash  func(context.Context) (string, error)

	*guard
}

func checkTTL(request adminapi.TokenRequest) error {
	if ttl := request.TTL.Duration; ttl < time.Second {
		return fmt.Errorf(`%w: ttl is %s: want how long the token is valid, as in {"ttl":"1h"}`, clusterpki.ErrInvalid, ttl)
	}
	return nil
}

// serveJoinToken creates a bootstrap token, for a user who could create its Secret.
func (j *Joining) serveJoinToken(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx := r.Context()
	secrets := authz.Attributes{User: user, Verb: "create", Version: "v1", Resource: "secrets", Namespace: metav1.NamespaceSystem}
	if err := j.require(r, secrets, "the permission to create Secrets in kube-system"); err != nil {
		return nil, err
	}
	var request adminapi.JoinTokenRequest
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	if err := checkTTL(request.TokenRequest); err != nil {
		return nil, err
	}
	servers, serversErr := j.Servers(ctx)
	hash, hashErr := j.CAHash(ctx)
	if err := cmp.Or(serversErr, hashErr); err != nil {
		return nil, err
	}
	expires := time.Now().Add(request.TTL.Duration).UTC().Truncate(time.Second)
	token, err := j.joinToken(r, user, request)
	if err != nil {
		return nil, err
	}
	id, _, _ := strings.Cut(token, ".")
	j.record(r, user, "created a token for "+request.Resource, "token", id)
	return adminapi.Token{ID: id, Expires: expires, Token: token, CAHash: hash, Servers: servers}, nil
}

func (j *Joining) joinToken(r *http.Request, user authn.User, request adminapi.JoinTokenRequest) (string, error) {
	var known []string
	for _, a := range j.Agents {
		if a.Kind.String() == request.Resource {
			return j.Admitter.AgentToken(r.Context(), a.Kind, request.TTL.Duration, request.Limits)
		}
		known = append(known, a.Kind.String())
	}
	if j.NodeToken != nil {
		known = append(known, "nodes")
	}
	forGateways := request.Resource == gatewayapi.Resource
	if !forGateways && (j.NodeToken == nil || request.Resource != "nodes") {
		return "", fmt.Errorf("%w: resource is %q, but this cluster's machines are %q", clusterpki.ErrInvalid, request.Resource, known)
	}
	if !request.Limits.IsZero() {
		return "", fmt.Errorf("%w: only a token for agents can have limits", clusterpki.ErrInvalid)
	}
	if forGateways {
		return j.Admitter.GatewayToken(r.Context(), request.TTL.Duration)
	}
	if err := j.requireAdministrator(r, user); err != nil { // the first such token also creates RBAC roles
		return "", err
	}
	return j.NodeToken(r.Context(), request.TTL.Duration)
}

// serveEnrollments lists and decides the held enrollments.
func (j *Joining) serveEnrollments(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx := r.Context()
	id, single := strings.CutPrefix(r.URL.Path, adminapi.EnrollmentsPath+"/")
	if !single {
		held, err := j.Admitter.HeldEnrollments(ctx)
		return adminapi.List[agent.HeldEnrollment]{Items: held}, err
	}
	var d agent.Decision
	if err := decodeStrictly(w, r, &d); err != nil {
		return nil, err
	}
	if err := j.Admitter.DecideEnrollment(ctx, id, d); err != nil {
		return nil, err
	}
	j.record(r, user, "decided an enrollment: "+string(d.Verdict), "enrollment", id)
	audit.Annotate(ctx, "keelson.dev/verdict", string(d.Verdict))
	audit.Annotate(ctx, "keelson.dev/labels", labels.Set(d.Labels).String())
	return success(), nil
}
