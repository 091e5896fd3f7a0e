package controlplane

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Kubeconfig returns the administrator's kubeconfig, for kubectl and any other Kubernetes client. Its client certificate
// has at least a third of Config.CertificateLifetime left. Kubeconfig waits until the control plane is ready. Save the result
// with its Write method.
func (c *ControlPlane) Kubeconfig(ctx context.Context) (https.Kubeconfig, error) {
	return coreOf(c).Kubeconfig(ctx)
}

// KubeconfigFor returns a kubeconfig with a new client certificate for a user, valid for Config.CertificateLifetime. The user
// has the permissions that RBAC grants.
func (c *ControlPlane) KubeconfigFor(ctx context.Context, user authn.User) (https.Kubeconfig, error) {
	return coreOf(c).KubeconfigFor(ctx, user)
}

// KubeconfigValidFor is like KubeconfigFor, with the given lifetime. The certificate expires no later than its CA's. For an administrator,
// give the user the group system:masters.
func (c *ControlPlane) KubeconfigValidFor(ctx context.Context, user authn.User, valid time.Duration) (https.Kubeconfig, error) {
	return coreOf(c).KubeconfigValidFor(ctx, user, valid)
}

// CAHash returns the hash of the cluster CA's public key, as "sha256:HEX", for the CAHash with which an agent, a node or a member joins.
// It is not a secret. CAHash waits until the control plane is ready.
func (c *ControlPlane) CAHash(ctx context.Context) (string, error) { return coreOf(c).CAHash(ctx) }

// Servers returns the URLs of the running control planes, for the Servers with which an agent or a node joins. Those that listen on a
// loopback address are not published, so agents and nodes do not discover them. If none is published, Servers returns this URL and those
// of such members. It waits until the control plane is ready.
func (c *ControlPlane) Servers(ctx context.Context) ([]string, error) { return coreOf(c).Servers(ctx) }

// AgentToken creates a bootstrap token with which agents of a kind in Config.Agents can join for the given time; see package
// agent. Any number can join with one token, under names that no other machine has, so keep its lifetime short. To revoke it,
// delete the Secret kube-system/bootstrap-token-ID, where ID is the part before the dot. AgentToken waits until the control
// plane is ready.
func (c *ControlPlane) AgentToken(ctx context.Context, k *kind.Kind, valid time.Duration) (string, error) {
	return c.LimitedAgentToken(ctx, k, valid, agent.TokenLimits{})
}

// GatewayToken creates a bootstrap token with which gateways can join for the given time; see gateway.Join. No agent can join with it.
// Its holder gets the permissions of the group keelson:gateways. It needs Config.Agents.
func (c *ControlPlane) GatewayToken(ctx context.Context, valid time.Duration) (string, error) {
	return coreOf(c).GatewayToken(ctx, valid)
}
