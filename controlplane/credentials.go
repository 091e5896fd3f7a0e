package controlplane

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
)

// errNoAddress is returned by the methods that need the HTTPS API.
var errNoAddress = errors.New("keelson: the cluster does not listen; set Config.Listen")

// credentials waits until the control plane is ready and returns its CAs and certificates.
func (c *ControlPlane) credentials(ctx context.Context) (*clusterpki.Credentials, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	if c.plane.Credentials == nil {
		return nil, errNoAddress
	}
	return c.plane.Credentials, nil
}

// Kubeconfig returns the administrator's kubeconfig, for kubectl and any other Kubernetes client. Its client certificate
// has at least a third of Config.CertificateLifetime left. Kubeconfig waits until the control plane is ready. Save the result
// with its Write method.
func (c *ControlPlane) Kubeconfig(ctx context.Context) (https.Kubeconfig, error) {
	cr, err := c.credentials(ctx)
	if err != nil {
		return https.Kubeconfig{}, err
	}
	cr.CatchUp(ctx)
	return c.kubeconfig(cr.Admin())
}

// KubeconfigFor returns a kubeconfig with a new client certificate for a user, valid for Config.CertificateLifetime. The user
// has the permissions that RBAC grants.
func (c *ControlPlane) KubeconfigFor(ctx context.Context, user authn.User) (https.Kubeconfig, error) {
	return c.KubeconfigValidFor(ctx, user, c.cfg.CertificateLifetime)
}

// KubeconfigValidFor is KubeconfigFor with a chosen lifetime. A certificate ends with its CA's at the latest. For an
// administrator, give the user the group system:masters.
func (c *ControlPlane) KubeconfigValidFor(ctx context.Context, user authn.User, valid time.Duration) (https.Kubeconfig, error) {
	if valid < time.Second {
		return https.Kubeconfig{}, fmt.Errorf("keelson: KubeconfigValidFor: a kubeconfig for %s: want how long it works, such as time.Hour", valid)
	}
	cr, err := c.credentials(ctx)
	if err != nil {
		return https.Kubeconfig{}, err
	}
	if user.Name == "" || user.Name == clusterpki.APIServerUser {
		return https.Kubeconfig{}, fmt.Errorf("keelson: KubeconfigFor: the user %q: want a name other than %q, which kubelets trust", user.Name, clusterpki.APIServerUser)
	}
	if user.UID != "" || len(user.Extra) > 0 {
		return https.Kubeconfig{}, fmt.Errorf("keelson: KubeconfigFor: the user %q: a certificate carries a name and groups, but neither UID nor Extra", user.Name)
	}
	cr.CatchUp(ctx)
	return c.kubeconfig(cr.Issue(valid, user.Name, user.Groups...))
}

func (c *ControlPlane) kubeconfig(pair *pki.Pair, err error) (https.Kubeconfig, error) {
	if err != nil {
		return https.Kubeconfig{}, err
	}
	return https.Kubeconfig{Server: c.URL(), CAData: c.plane.Credentials.Bundle(), CertData: pair.CertPEM, KeyData: pair.KeyPEM}, nil
}

// CAHash returns the hash of the cluster CA's public key, as "sha256:HEX", for agent.Config.CAHash.
// It is not a secret. CAHash waits until the control plane is ready.
func (c *ControlPlane) CAHash(ctx context.Context) (string, error) {
	cr, err := c.credentials(ctx)
	if err != nil {
		return "", err
	}
	cr.CatchUp(ctx)
	return cr.Hash(), nil
}

// Servers returns the URLs of all control planes, for agent.Config.Servers. Other machines can reach them unless
// Config.Listen is a loopback address. Servers waits until the control plane is ready.
func (c *ControlPlane) Servers(ctx context.Context) ([]string, error) {
	if _, err := c.credentials(ctx); err != nil {
		return nil, err
	}
	all, err := nodebootstrap.Servers(ctx, c.plane.As("bootstrap"))
	if err != nil {
		return nil, fmt.Errorf("keelson: Servers: %w", err)
	}
	if len(all) == 0 { // there are no endpoints on loopback
		all = []string{c.externalURL()}
	}
	return all, nil
}

// AgentToken creates a bootstrap token with which agents of a kind in Config.Agents can join for the given time; see package
// agent. Any number can join with one token, under names that no live agent has, so keep its lifetime short. To revoke it,
// delete the Secret kube-system/bootstrap-token-ID, where ID is the part before the dot. AgentToken waits until the control
// plane is ready.
func (c *ControlPlane) AgentToken(ctx context.Context, k *kind.Kind, valid time.Duration) (string, error) {
	switch {
	case !c.agents.Has(k):
		return "", fmt.Errorf("keelson: AgentToken: %v is not the Kind of one of Config.Agents", k)
	case valid < time.Second:
		return "", fmt.Errorf("keelson: AgentToken: a token for %s: want how long agents may join with it, such as time.Hour", valid)
	}
	if err := c.Ready(ctx); err != nil {
		return "", err
	}
	token, err := c.plane.Objects.NewToken(ctx, agentapi.TokenGroup(k.String()), valid)
	if err != nil {
		return "", fmt.Errorf("keelson: AgentToken: %w", err)
	}
	return token, nil
}
