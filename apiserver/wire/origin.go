package wire

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/private"
)

var errOtherOrigin = errors.New("a write or a WebSocket from another origin cannot use the browser's login: " +
	"to allow that origin, check it in front of the API, and remove the headers Origin and Sec-Fetch-Site")

// mayBeForged reports whether a page of another origin has sent a request that a browser does not keep harmless: a write, or an upgrade.
// It follows http.CrossOriginProtection, which passes every GET, and takes a page from HTTP for one from HTTPS.
func mayBeForged(r *http.Request) bool {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
	if reads && r.Header.Get("Upgrade") == "" {
		return false
	}
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site != "same-origin" && site != "none"
	}
	if r.Header.Get("Origin") == "" {
		return false
	}
	origin, err := url.Parse(r.Header.Get("Origin"))
	if err != nil || !strings.EqualFold(origin.Host, r.Host) {
		return true
	}
	return origin.Scheme != "https" && r.TLS != nil
}

// identifyOtherOrigin is identify for a request that may be forged. A browser adds the user's cookies and certificate by itself, and the
// host's middleware derives headers and context values from those. So the authenticators see only the bearer token.
func (h *Handler) identifyOtherOrigin(r *http.Request) (authn.User, error) {
	forbidden := apierrors.NewForbidden(schema.GroupResource{}, "", errOtherOrigin)
	if byHost := private.Of(h).IdentifiedByHost; byHost != nil && byHost(r) {
		return authn.User{}, forbidden
	}

	bare := r.WithContext(withoutValues{r.Context()})
	bare.Header = http.Header{}
	token, hasToken := authn.BearerToken(r)
	if hasToken {
		bare.Header.Set("Authorization", "Bearer "+token)
	}

	// Kubernetes' own WebSockets, which stay a GET, accept a certificate with any Origin, and its clients invent one.
	hasCertificate := r.TLS != nil && len(r.TLS.PeerCertificates) > 0
	keepsCertificate := hasCertificate && r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Site") == ""
	if hasCertificate && !keepsCertificate {
		bare.TLS = new(*r.TLS)
		bare.TLS.PeerCertificates, bare.TLS.VerifiedChains = nil, nil
	}

	if hasToken || keepsCertificate {
		if user, err := h.identify(bare, false); err != nil || user.Name != authn.UserAnonymous {
			return user, err
		}
	}
	if wantsWebSocket(r) {
		return authn.User{}, apierrors.NewUnauthorized("a WebSocket from another origin needs a valid bearer token")
	}
	return authn.User{}, forbidden
}

// withoutValues keeps only the cancellation of a context.
type withoutValues struct{ context.Context }

func (withoutValues) Value(any) any { return nil }

// withoutOrigin returns a request for a delegate. That has another host name and gets no token, so it must not judge the origin again.
func withoutOrigin(r *http.Request) *http.Request {
	if r.Header.Get("Origin") == "" && r.Header.Get("Sec-Fetch-Site") == "" {
		return r
	}
	r = r.Clone(r.Context())
	r.Header.Del("Origin")
	r.Header.Del("Sec-Fetch-Site")
	return r
}
