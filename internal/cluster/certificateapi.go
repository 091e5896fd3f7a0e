package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
)

const (
	caPath     = "/keelson/v1/ca"
	revokePath = "/keelson/v1/revoke"

	maxCertificateBody = 1 << 20
)

// withCertificates adds to the API what concerns certificates: the trusted CAs, rotation and revocation.
func (c *Core) withCertificates(api http.Handler) http.Handler {
	cr := c.Credentials
	api = cr.EndRevoked(api)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == caPath || r.URL.Path == revokePath:
			clusterpki.WriteJSON(w, c.serveCertificates(w, r))
		case !cr.ServeTrust(w, r):
			api.ServeHTTP(w, r)
		}
	})
}

// authenticator identifies users by certificate, by Config.Tokens and by Config.Authenticators.
func (c *Core) authenticator() authn.Authenticator {
	return authn.Union(append([]authn.Authenticator{c.Credentials.Authenticator(), authn.Tokens(c.cfg.Tokens)}, c.cfg.Authenticators...)...)
}

// serveCertificates returns the response to a request for caPath or revokePath.
func (c *Core) serveCertificates(w http.ResponseWriter, r *http.Request) any {
	ctx := r.Context()
	if c.users == nil {
		return apierrors.NewUnauthorized("Unauthorized")
	}
	user, ok, err := c.users.Authenticate(r)
	if err != nil || !ok {
		return apierrors.NewUnauthorized("Unauthorized")
	}
	if err := c.Ready(ctx); err != nil {
		return apierrors.NewServiceUnavailable(err.Error())
	}
	// Whoever supplies a CA can become any user, so a right to this path alone is not enough.
	d, err := c.Server.Authorize(ctx, authz.Attributes{User: user, Verb: "*", Group: "*", Version: "*", Resource: "*"})
	var revoke struct {
		User string `json:"user"`
	}
	var step CARotation
	switch {
	case err != nil:
	case !d.Allowed:
		return refusal(http.StatusForbidden, metav1.StatusReasonForbidden, fmt.Sprintf("user %q may not use %s: that takes the role cluster-admin", user.Name, r.URL.Path))
	case r.Header.Get("Impersonate-User") != "" || r.URL.Query().Has("dryRun"):
		return apierrors.NewBadRequest(r.URL.Path + " supports neither impersonation nor dry runs")
	case r.Method == http.MethodPost && r.URL.Path == revokePath:
		if err = decodeStrictly(w, r, &revoke); err == nil {
			err = c.Revoke(ctx, revoke.User)
		}
		if err == nil {
			c.log.Info("revoked a user's certificates", zap.String("user", revoke.User), zap.String("by", user.Name))
			return metav1.Status{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: metav1.StatusSuccess}
		}
	case r.Method == http.MethodPost:
		if err = decodeStrictly(w, r, &step); err == nil {
			err = c.RotateCA(ctx, step)
		}
		if err == nil {
			c.log.Info("took a step in rotating the CA", zap.String("step", step.Step), zap.String("by", user.Name))
		}
	case r.Method != http.MethodGet || r.URL.Path != caPath:
		return refusal(http.StatusMethodNotAllowed, metav1.StatusReasonMethodNotAllowed, r.Method+" "+r.URL.Path+": want POST")
	}
	var status CAStatus
	if err == nil {
		status, err = c.CAStatus(ctx)
	}
	switch {
	case errors.Is(err, clusterpki.ErrInvalid):
		return apierrors.NewBadRequest(err.Error())
	case errors.Is(err, clusterpki.ErrNotNow):
		return refusal(http.StatusConflict, metav1.StatusReasonConflict, err.Error())
	case err != nil:
		return apierrors.NewServiceUnavailable(err.Error())
	}
	return status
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
