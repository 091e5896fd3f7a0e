package kubeletauth

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
)

const (
	// reviewTimeout bounds the reviews of one request. It leaves half of Prometheus' default timeout for the scrape.
	reviewTimeout = 5 * time.Second

	// outageGrace is how long a decision is reused while the API server is unavailable: the default of the kubelet's cacheAuthorizedTTL.
	outageGrace = 5 * time.Minute

	maxDecisions = 1024
)

var errUnauthorized = errors.New("no valid credentials")

// forbidden is the response to a user who lacks a permission.
type forbidden string

func (f forbidden) Error() string { return string(f) }

// Guard protects the server of one node.
type Guard struct {
	node           string
	roots          func() *x509.CertPool
	client         client.Client
	log            *zap.Logger
	tokens, access *kind.Kind
	direct         Direct
	allowed        *ttlcache.Cache[bool]
}

// New returns a Guard that sends reviews with c, the node's HTTPS client or that of InProcess. roots returns the CAs that are trusted now.
func New(node string, c client.Client, direct Direct, roots func() *x509.CertPool, log *zap.Logger) (*Guard, error) {
	g := &Guard{
		node: node, roots: roots, client: c, direct: direct, log: log, allowed: ttlcache.New[bool](maxDecisions),
		tokens: &kind.Kind{Group: authenticationv1.GroupName, Version: "v1", Name: "TokenReview", New: func() kind.Instance { return &authenticationv1.TokenReview{} }},
		access: &kind.Kind{Group: authorizationv1.GroupName, Version: "v1", Name: "SubjectAccessReview", New: func() kind.Instance { return &authorizationv1.SubjectAccessReview{} }},
	}
	return g, errors.Join(g.tokens.Complete(), g.access.Complete())
}

// Wrap returns a handler that responds with 401 or 403, or with 503 if the API server cannot be asked, or else calls next.
func (g *Guard) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch err := g.check(r); {
		case err == nil:
			next.ServeHTTP(w, r)
		case errors.Is(err, errUnauthorized):
			http.Error(w, "Unauthorized", http.StatusUnauthorized)
		case errors.As(err, new(forbidden)):
			http.Error(w, err.Error(), http.StatusForbidden)
		default:
			g.log.Warn("cannot authorize a request to the kubelet", zap.String("path", r.URL.Path), zap.Error(err))
			http.Error(w, "the kubelet cannot ask the API server whether this request is allowed", http.StatusServiceUnavailable)
		}
	})
}

func (g *Guard) check(r *http.Request) error {
	if trust.RequireAPIServer(r) == nil {
		return nil
	}
	var user *authenticationv1.UserInfo
	var token string
	var credential []byte
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		holder, err := trust.Holder(g.roots(), r.TLS.PeerCertificates)
		if err != nil {
			return errUnauthorized
		}
		user, credential = new(holder.Info()), r.TLS.PeerCertificates[0].Raw
	} else {
		scheme, value, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		if token = strings.TrimSpace(value); !strings.EqualFold(scheme, "bearer") || token == "" {
			if (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.URL.EscapedPath() == "/healthz" {
				return nil
			}
			return errUnauthorized
		}
		credential = []byte(token)
	}
	verb, subresources := permissions(r)
	err := g.review(r.Context(), user, token, verb, subresources)
	if verb != "get" || len(subresources) == 0 || !slices.Contains([]string{"metrics", "stats", "healthz"}, subresources[0]) {
		return err
	}
	key := sha256.Sum256(fmt.Appendf(nil, "%s %t %s", subresources[0], user == nil, credential))
	allowed, _ := g.allowed.Get(key)
	switch decided := errors.Is(err, errUnauthorized) || errors.As(err, new(forbidden)); {
	case err == nil, decided && allowed:
		g.allowed.Put(key, err == nil, time.Now().Add(outageGrace))
	case allowed:
		return nil
	}
	return err
}

// review asks the API server whether a user, or the holder of token if user is nil, has the verb on one of the subresources.
func (g *Guard) review(ctx context.Context, user *authenticationv1.UserInfo, token, verb string, subresources []string) error {
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	if user == nil {
		review, err := create(ctx, g.client, g.tokens, &authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: token}})
		if err != nil {
			return err
		}
		if user = &review.Status.User; !review.Status.Authenticated {
			if user, err = g.direct.identify(ctx, g.roots, token); err != nil {
				return err
			}
		}
	}
	if len(subresources) == 0 {
		return forbidden("Forbidden: only the API server may use this path")
	}
	spec := authorizationv1.SubjectAccessReviewSpec{User: user.Username, UID: user.UID, Groups: user.Groups, Extra: map[string]authorizationv1.ExtraValue{}}
	for key, values := range user.Extra {
		spec.Extra[key] = authorizationv1.ExtraValue(values)
	}
	for _, subresource := range subresources {
		spec.ResourceAttributes = &authorizationv1.ResourceAttributes{Verb: verb, Version: "v1", Resource: "nodes", Subresource: subresource, Name: g.node}
		review, err := create(ctx, g.client, g.access, &authorizationv1.SubjectAccessReview{Spec: spec})
		if err != nil || review.Status.Allowed {
			return err
		}
	}
	return forbidden(fmt.Sprintf("Forbidden (user=%s, verb=%s, resource=nodes, subresource(s)=%v)", user.Username, verb, subresources))
}

func create[T kind.Instance](ctx context.Context, c client.Client, k *kind.Kind, review T) (T, error) {
	resp, err := c.Do(ctx, &client.Request{Verb: client.Create, Kind: k, Object: review})
	if err != nil {
		return review, fmt.Errorf("create a %s: %w", k.Name, err)
	}
	result, ok := resp.Object.(T)
	if !ok {
		return review, fmt.Errorf("create a %s: the response is a %T", k.Name, resp.Object)
	}
	return result, nil
}

// permissions returns the verb that a request needs, and the subresources of the Node of which one must grant it.
// Unlike upstream, a stream into a container needs create even when it is opened with a GET, as a WebSocket is.
func permissions(r *http.Request) (verb string, subresources []string) {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		verb = "get"
	case http.MethodPut:
		verb = "update"
	case http.MethodPatch, http.MethodDelete:
		verb = strings.ToLower(r.Method)
	default:
		verb = "create"
	}
	// The first segment as the router sees it: escaped dots and slashes in later ones do not lead elsewhere.
	first, _, _ := strings.Cut(path.Clean("/" + r.URL.EscapedPath())[1:], "/")
	switch {
	case first == "localVolumes", strings.Contains(first, "%"):
		return verb, nil
	case first == "exec", first == "attach", first == "portForward":
		return "create", []string{"proxy"}
	case first == "metrics", first == "stats":
		return verb, []string{first}
	case first == "runningpods":
		return verb, []string{"pods", "proxy"}
	case first == "logs":
		return verb, []string{"log"}
	case first == "pods", first == "healthz", first == "configz":
		return verb, []string{first, "proxy"}
	}
	return verb, []string{"proxy"}
}
