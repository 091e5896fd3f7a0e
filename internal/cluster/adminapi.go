package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
	"github.com/keelson-dev/keelson/internal/cluster/membership"
)

const (
	caPath           = "/keelson/v1/ca"
	revokePath       = "/keelson/v1/revoke"
	memberTokensPath = "/keelson/v1/member-tokens"

	maxCertificateBody = 1 << 20
)

// withCertificates adds to the API what concerns credentials: the trusted CAs, rotation, revocation and member tokens.
func (c *Core) withCertificates(api http.Handler) http.Handler {
	cr := c.Credentials
	api = cr.EndRevoked(api)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == caPath || path == revokePath || below(path, memberTokensPath):
			c.Server.ServeHTTP(w, wire.WithRoute(r, c.serveAdmin)) // api would cancel the request of a user who revokes themselves
		case !cr.ServeTrust(w, r):
			api.ServeHTTP(w, r)
		}
	})
}

// authenticator identifies users by certificate, by Config.Tokens and by Config.Authenticators.
func (c *Core) authenticator() authn.Authenticator {
	return authn.Union(append([]authn.Authenticator{c.Credentials.Authenticator(), authn.Tokens(c.cfg.Tokens)}, c.cfg.Authenticators...)...)
}

// serveAdmin authorizes and serves a request for one of the administrator's routes.
func (c *Core) serveAdmin(w http.ResponseWriter, r *http.Request, user authn.User) error {
	ctx := r.Context()
	if user.Name == authn.UserAnonymous {
		return apierrors.NewUnauthorized("Unauthorized")
	}
	if err := c.Ready(ctx); err != nil {
		return apierrors.NewServiceUnavailable(err.Error())
	}
	// Whoever supplies a CA or holds a member token can become any user, so a right to this path alone is not enough.
	d, err := c.Server.Authorize(ctx, authz.Attributes{User: user, Verb: "*", Group: "*", Version: "*", Resource: "*"})
	audit.Decided(ctx, d, err)
	var response any
	switch {
	case err != nil:
	case !d.Allowed:
		message := fmt.Sprintf("user %q may not use %s: that takes the role cluster-admin", user.Name, r.URL.Path)
		return refusal(http.StatusForbidden, metav1.StatusReasonForbidden, message)
	case r.Header.Get("Impersonate-User") != "" || r.URL.Query().Has("dryRun"):
		return apierrors.NewBadRequest(r.URL.Path + " supports neither impersonation nor dry runs")
	case r.URL.Path == caPath:
		response, err = c.serveCA(w, r, user)
	case r.URL.Path == revokePath:
		response, err = c.serveRevoke(w, r, user)
	default:
		response, err = c.serveMemberTokens(w, r, user)
	}
	var status *apierrors.StatusError
	switch {
	case err == nil:
		clusterpki.WriteJSON(w, response)
		return nil
	case errors.Is(err, clusterpki.ErrInvalid):
		return apierrors.NewBadRequest(err.Error())
	case errors.Is(err, clusterpki.ErrNotNow):
		return refusal(http.StatusConflict, metav1.StatusReasonConflict, err.Error())
	case errors.As(err, &status):
		return status
	}
	return apierrors.NewServiceUnavailable(err.Error())
}

func (c *Core) serveCA(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	switch r.Method {
	case http.MethodGet:
	case http.MethodPost:
		var step CARotation
		if err := decodeStrictly(w, r, &step); err != nil {
			return nil, err
		}
		if err := c.RotateCA(r.Context(), step); err != nil {
			return nil, err
		}
		c.record(r, user, "took a step in rotating the CA", "step", step.Step)
	default:
		return nil, wrongMethod(r, "GET or POST")
	}
	return c.CAStatus(r.Context())
}

func (c *Core) serveRevoke(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	if r.Method != http.MethodPost {
		return nil, wrongMethod(r, "POST")
	}
	var revoke struct {
		User string `json:"user"`
	}
	if err := decodeStrictly(w, r, &revoke); err != nil {
		return nil, err
	}
	if err := c.Revoke(r.Context(), revoke.User); err != nil {
		return nil, err
	}
	c.record(r, user, "revoked a user's certificates", "user", revoke.User)
	return success(), nil
}

// serveMemberTokens lists, creates and revokes the tokens at memberTokensPath, and revokes one at memberTokensPath/ID.
func (c *Core) serveMemberTokens(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx := r.Context()
	id, single := strings.CutPrefix(r.URL.Path, memberTokensPath+"/")
	switch {
	case single && r.Method == http.MethodDelete:
		found, err := membership.RevokeToken(ctx, c.Store, id)
		if err != nil {
			return nil, err
		}
		if !found {
			message := fmt.Sprintf("no member token has the ID %q: GET %s lists them", id, memberTokensPath)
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
	case r.Method == http.MethodPost:
		return c.createMemberToken(w, r, user)
	}
	return nil, wrongMethod(r, "GET, POST or DELETE")
}

func (c *Core) createMemberToken(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var request struct {
		TTL metav1.Duration `json:"ttl"`
	}
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	if request.TTL.Duration < time.Second {
		return nil, fmt.Errorf(`%w: ttl is %s: want how long the token is valid, as in {"ttl":"1h"}`, clusterpki.ErrInvalid, request.TTL.Duration)
	}
	if err := c.checkGrowth(); err != nil {
		return nil, refusal(http.StatusConflict, metav1.StatusReasonConflict, err.Error())
	}
	token, err := membership.NewToken(r.Context(), c.Store, request.TTL.Duration)
	if err != nil {
		return nil, err
	}
	c.record(r, user, "created a member token", "token", token.ID)
	return struct {
		membership.Token
		CAHash string `json:"caHash"`
	}{token, c.Credentials.Hash()}, nil
}

// record logs what an administrator has done, and adds it to the audit event. Bodies are not audited, since they hold keys and tokens.
func (c *Core) record(r *http.Request, user authn.User, message, key, value string) {
	c.log.Info(message, zap.String(key, value), zap.String("by", user.Name))
	audit.Annotate(r.Context(), "keelson.dev/"+key, value)
}

func success() metav1.Status {
	return metav1.Status{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: metav1.StatusSuccess}
}

func wrongMethod(r *http.Request, want string) error {
	return refusal(http.StatusMethodNotAllowed, metav1.StatusReasonMethodNotAllowed, r.Method+" "+r.URL.Path+": want "+want)
}

func decodeStrictly(w http.ResponseWriter, r *http.Request, into any) error {
	body := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxCertificateBody))
	body.DisallowUnknownFields()
	if err := body.Decode(into); err != nil {
		return fmt.Errorf("%w: the body: %w", clusterpki.ErrInvalid, err)
	}
	return nil
}

func refusal(code int32, reason metav1.StatusReason, message string) *apierrors.StatusError {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: code, Reason: reason, Message: message}}
}
