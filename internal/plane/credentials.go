package plane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/certs/logintoken"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
)

// errNoAddress is returned by the methods that need the HTTPS API.
var errNoAddress = errors.New("keelson: the cluster does not listen; set Config.Listen")

// credentials waits until the control plane is ready and returns its CAs and certificates.
func (c *Core) credentials(ctx context.Context) (*clusterpki.Credentials, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	if c.Credentials == nil {
		return nil, errNoAddress
	}
	return c.Credentials, nil
}

func (c *Core) Kubeconfig(ctx context.Context) (https.Kubeconfig, error) {
	cr, err := c.credentials(ctx)
	if err != nil {
		return https.Kubeconfig{}, err
	}
	cr.CatchUp(ctx)
	return c.kubeconfig(cr.Admin())
}

func (c *Core) KubeconfigFor(ctx context.Context, user authn.User) (https.Kubeconfig, error) {
	return c.KubeconfigValidFor(ctx, user, c.cfg.CertificateLifetime)
}

func (c *Core) KubeconfigValidFor(ctx context.Context, user authn.User, valid time.Duration) (https.Kubeconfig, error) {
	if valid < time.Second {
		return https.Kubeconfig{}, fmt.Errorf("keelson: KubeconfigValidFor: a kubeconfig for %s: want how long it works, such as time.Hour", valid)
	}
	cr, err := c.credentials(ctx)
	if err != nil {
		return https.Kubeconfig{}, err
	}
	if user.Name == "" || user.Name == trust.APIServerUser {
		return https.Kubeconfig{}, fmt.Errorf("keelson: KubeconfigFor: the user %q: want a name other than %q, which kubelets trust", user.Name, trust.APIServerUser)
	}
	if user.UID != "" || len(user.Extra) > 0 {
		return https.Kubeconfig{}, fmt.Errorf("keelson: KubeconfigFor: the user %q: a certificate carries a name and groups, but neither UID nor Extra", user.Name)
	}
	cr.CatchUp(ctx)
	c.rememberUser(ctx, user.Name, valid)
	return c.kubeconfig(cr.Issue(valid, user.Name, user.Groups...))
}

func (c *Core) kubeconfig(pair *pki.Pair, err error) (https.Kubeconfig, error) {
	if err != nil {
		return https.Kubeconfig{}, err
	}
	return https.Kubeconfig{Server: c.URL(), CAData: c.Credentials.Bundle(), CertData: pair.CertPEM, KeyData: pair.KeyPEM}, nil
}

func (c *Core) CAHash(ctx context.Context) (string, error) {
	cr, err := c.credentials(ctx)
	if err != nil {
		return "", err
	}
	cr.CatchUp(ctx)
	return cr.Hash(), nil
}

func (c *Core) Servers(ctx context.Context) ([]string, error) {
	if _, err := c.credentials(ctx); err != nil {
		return nil, err
	}
	all, err := nodebootstrap.Servers(ctx, c.As("bootstrap"))
	if err != nil {
		return nil, fmt.Errorf("keelson: Servers: %w", err)
	}
	if len(all) == 0 { // there are no endpoints on loopback
		all = append([]string{c.externalURL()}, c.loopbackPeers(ctx)...)
	}
	return all, nil
}

// loopbackPeers returns the URLs of the other members, if this one listens on loopback and members share the API's port.
func (c *Core) loopbackPeers(ctx context.Context) (urls []string) {
	status, _ := c.Store.Status(ctx) // on failure, this member's URL suffices
	own, shared := c.Listener.Addr().String(), false
	for _, m := range status.Members {
		at, err := netip.ParseAddrPort(m.Addr)
		switch {
		case err != nil || !at.Addr().IsLoopback():
		case m.Addr == own:
			shared = true
		case m.Voter:
			urls = append(urls, "https://"+m.Addr)
		}
	}
	if !shared {
		return nil
	}
	return urls
}

// memberURLs is Servers with the members that do not publish their addresses.
func (c *Core) memberURLs(ctx context.Context) ([]string, error) {
	servers, err := c.Servers(ctx)
	if err != nil {
		return nil, err
	}
	status, err := c.Store.Status(ctx)
	for _, m := range status.Members {
		// Members that joined by token share the API's port. Those on a loopback address are not among Servers.
		if url := "https://" + m.Addr; c.cfg.Member == nil && m.Name != status.Name && !slices.Contains(servers, url) {
			servers = append(servers, url)
		}
	}
	return servers, err
}

// authenticator identifies users by certificate, also through the dashboard, by Config.Tokens and by Config.Authenticators.
func (c *Core) authenticator() authn.Authenticator {
	certificates := c.agents.Enrollment.Readmitting(c.Credentials.Authenticator())
	builtin := []authn.Authenticator{certificates, logintoken.Authenticator(c.Credentials.Authenticator()), authn.Tokens(c.cfg.Tokens)}
	return authn.Union(append(builtin, c.cfg.Authenticators...)...)
}
