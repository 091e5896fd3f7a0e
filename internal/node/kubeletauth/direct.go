package kubeletauth

import (
	"context"
	"crypto/x509"
	"net"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/certs/trust"
)

// Direct specifies how to reach the API server without the node's credentials. A TokenReview does not consult an application's
// authenticators that need the whole request, such as an authn.Func, so their tokens are presented to the API server itself.
type Direct struct {
	URL  func() string                                                        // nil, or an empty URL, means that there is no such way
	Dial func(ctx context.Context, network, address string) (net.Conn, error) // nil means TCP
}

// identify returns the user as which the API server authenticates the holder of token.
func (d Direct) identify(ctx context.Context, roots func() *x509.CertPool, token string) (*authenticationv1.UserInfo, error) {
	if d.URL == nil || d.URL() == "" {
		return nil, errUnauthorized
	}
	k := &kind.Kind{Group: authenticationv1.GroupName, Version: "v1", Name: "SelfSubjectReview", New: func() kind.Instance { return &authenticationv1.SelfSubjectReview{} }}
	if err := k.Complete(); err != nil {
		return nil, err
	}
	c, err := https.New(https.Config{Server: d.URL(), Dial: d.Dial, RootCAs: roots, ServerName: trust.ServerName, Token: token, UserAgent: "keelson-node"})
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }() // it only closes idle connections
	review, err := create(ctx, c, k, &authenticationv1.SelfSubjectReview{})
	if apierrors.IsUnauthorized(err) || apierrors.IsForbidden(err) { // anonymous users may not ask
		return nil, errUnauthorized
	}
	if err != nil {
		return nil, err
	}
	return &review.Status.UserInfo, nil
}
