package wire

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"go.uber.org/zap"
	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// Issuer is what there is to say about who makes the tokens of service accounts.
type Issuer interface {
	Audiences() []string                                                 // the names that the API server goes by
	Configuration(ctx context.Context, keySetURL string) ([]byte, error) // the OpenID provider's metadata, in JSON
	KeySet(ctx context.Context) ([]byte, error)                          // a JSON web key set
}

// whoseToken answers a TokenReview: whose a token is, if it may be shown to the one who asks.
func whoseToken(ctx context.Context, h *Handler, _ authn.User, obj kind.Instance) error {
	review := obj.(*authenticationv1.TokenReview)
	review.Status = authenticationv1.TokenReviewStatus{}
	if review.Spec.Token == "" {
		return apierrors.NewBadRequest("token is required for TokenReview in authentication")
	}
	const maxToken = 256 << 10 // as for the header of a request. Parsing a JWT can take 40 times its length.
	if n := len(review.Spec.Token); n > maxToken {
		review.Status.Error = fmt.Sprintf("the token has %d bytes, and at most %d are accepted", n, maxToken)
		return nil
	}
	reviewer, ok := h.cfg.Authenticator.(authn.Reviewer)
	if !ok {
		return nil
	}
	var own []string
	if h.cfg.Issuer != nil {
		own = h.cfg.Issuer.Audiences()
	}
	asking := review.Spec.Audiences
	if len(asking) == 0 {
		asking = own
	}
	id, ok, err := reviewer.Review(ctx, review.Spec.Token)
	switch {
	case err != nil:
		review.Status.Error = err.Error()
		return nil
	case !ok:
		review.Status.Error = "invalid bearer token"
		return nil
	}
	if id.Audiences == nil {
		id.Audiences = own
	}
	var both []string
	for _, a := range asking {
		if slices.Contains(id.Audiences, a) {
			both = append(both, a)
		}
	}
	if len(both) == 0 && len(asking) > 0 {
		review.Status.Error = fmt.Sprintf("token audiences %q is invalid for the target audiences %q", id.Audiences, asking)
		return nil
	}
	review.Status.Authenticated, review.Status.User, review.Status.Audiences = true, id.User.Info(), both
	return nil
}

// The documents with which others verify the tokens of service accounts. Source: OpenID Connect Discovery 1.0, and kube-apiserver for
// the second path.
const (
	openidConfiguration = ".well-known/openid-configuration"
	openidKeySet        = "openid/v1/jwks"
)

// openid answers with them. The address of the keys is the one by which the client has found the server.
func (h *Handler) openid(w http.ResponseWriter, r *http.Request, segments []string) error {
	if h.cfg.Issuer == nil {
		return h.notFoundPage(w, r)
	}
	var data []byte
	var err error
	media := mediaJSON
	switch strings.Join(segments, "/") {
	case openidConfiguration:
		data, err = h.cfg.Issuer.Configuration(r.Context(), (&url.URL{Scheme: "https", Host: r.Host, Path: "/" + openidKeySet}).String())
	case openidKeySet:
		media = "application/jwk-set+json"
		data, err = h.cfg.Issuer.KeySet(r.Context())
	default:
		return h.notFoundPage(w, r)
	}
	if err != nil {
		return apierrors.NewInternalError(err)
	}
	w.Header().Set("Cache-Control", "public, max-age=3600")
	return h.send(w, r, http.StatusOK, media, data)
}

// isPublic tells what requests without credentials may reach: health, version, and the ConfigMap in which a machine that wants to join finds the
// cluster's authority. The authorizer is asked about that as about everything else.
func isPublic(method string, segments []string) bool {
	if len(segments) == 0 {
		return false
	}
	switch segments[0] {
	case "api":
		return method == http.MethodGet && slices.Equal(segments, clusterInfo)
	case "healthz", "livez", "readyz":
		return true
	case "version":
		return len(segments) == 1
	}
	return false
}

// clusterInfo is where upstream's kubeadm join begins.
var clusterInfo = []string{"api", "v1", "namespaces", "kube-public", "configmaps", "cluster-info"}

func (h *Handler) identify(r *http.Request, public bool) (authn.User, error) {
	if h.cfg.Authenticator != nil {
		user, ok, err := h.cfg.Authenticator.Authenticate(r)
		if err != nil {
			h.log.Debug("bad credentials", zap.String("path", r.URL.Path), zap.Error(err), logctx.Field(r.Context()))
			return user, apierrors.NewUnauthorized("Unauthorized")
		}
		if ok {
			return user, nil
		}
	}
	if public || h.cfg.AllowAnonymous {
		return authn.Anonymous(), nil
	}
	return authn.User{}, apierrors.NewUnauthorized("Unauthorized")
}

// checkWithoutAuthorizer rejects a client on a socket, who would be allowed everything only because Config.Authorizer is nil.
func checkWithoutAuthorizer(r *http.Request, sender authn.User) error {
	if !hostnet.FromSocket(r) || sender.In(authn.GroupMasters) {
		return nil
	}
	return apierrors.NewForbidden(schema.GroupResource{}, "", errors.New("the server has no authorizer, so it serves only "+
		authn.GroupMasters+" over a socket: set Config.Authorizer, to authz.AllowAll() if everyone may do everything"))
}
