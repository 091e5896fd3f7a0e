package keelson

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Kubeconfig returns the administrator's kubeconfig, for kubectl and any other Kubernetes client. Its client certificate
// has at least a third of Config.CertificateLifetime left. Kubeconfig waits until the cluster is ready. Save the result with
// its Write method.
func (c *Cluster) Kubeconfig(ctx context.Context) (https.Kubeconfig, error) {
	return coreOf(c).Kubeconfig(ctx)
}

// KubeconfigFor returns a kubeconfig with a new client certificate for a user, valid for Config.CertificateLifetime. The user
// has the permissions that RBAC grants.
func (c *Cluster) KubeconfigFor(ctx context.Context, user authn.User) (https.Kubeconfig, error) {
	return coreOf(c).KubeconfigFor(ctx, user)
}

// KubeconfigValidFor is KubeconfigFor with a chosen lifetime; see [controlplane.ControlPlane.KubeconfigValidFor].
func (c *Cluster) KubeconfigValidFor(ctx context.Context, user authn.User, valid time.Duration) (https.Kubeconfig, error) {
	return coreOf(c).KubeconfigValidFor(ctx, user, valid)
}

// CAHash returns the hash of the cluster CA's public key, as "sha256:HEX", for JoinConfig.CAHash and kubeadm's
// --discovery-token-ca-cert-hash. It is not a secret. CAHash waits until the cluster is ready.
func (c *Cluster) CAHash(ctx context.Context) (string, error) {
	return coreOf(c).CAHash(ctx)
}

// Servers returns the URLs of the running control planes, for JoinConfig.Servers. Those that listen on a loopback address are not
// published, so nodes do not discover them. If none is published, Servers returns this URL and those of such members. It waits
// until the cluster is ready.
func (c *Cluster) Servers(ctx context.Context) ([]string, error) {
	return coreOf(c).Servers(ctx)
}

// JoinToken creates a bootstrap token with which other machines can join as nodes for the given time; see Join. The first
// token also creates the RBAC roles and the ConfigMap kube-public/cluster-info that joining needs. To revoke a token,
// delete the Secret kube-system/bootstrap-token-ID, where ID is the part before the dot. JoinToken waits until the
// cluster is ready.
//
// Any number of machines can join with one token, and its holder can take over the name of a node that is not ready, so
// keep its lifetime short.
func (c *Cluster) JoinToken(ctx context.Context, valid time.Duration) (string, error) {
	if valid < time.Second {
		return "", fmt.Errorf("keelson: JoinToken: a token for %s: want how long machines may join with it, such as time.Hour", valid)
	}
	if _, err := c.CAHash(ctx); err != nil { // it is ready, and listens
		return "", err
	}
	if c.cfg.Without&Controllers != 0 {
		return "", errors.New("keelson: JoinToken: this cluster runs without controllers, so nothing would sign the certificates of nodes")
	}
	lacksKinds := c.checkKubelets("JoinToken", certificateRequests, "endpoints")
	if err := errors.Join(lacksKinds, coreOf(c).RequireControllers("JoinToken", "certificate")); err != nil {
		return "", err
	}
	c.ensureStorageClass(ctx)
	token, err := coreOf(c).Objects.NewJoinToken(ctx, valid)
	if err != nil {
		return "", fmt.Errorf("keelson: JoinToken: %w", err)
	}
	if c.cfg.EmbeddedNetwork {
		c.log.Warn("machines that join reach neither pods nor Services here, whose addresses are on this machine's loopback: see Config.EmbeddedNetwork")
	}
	return token, nil
}

// AgentToken creates a bootstrap token with which agents of a kind in Config.Agents can join for the given time; see
// [controlplane.ControlPlane.AgentToken]. No node can join with it.
func (c *Cluster) AgentToken(ctx context.Context, k *kind.Kind, valid time.Duration) (string, error) {
	return c.LimitedAgentToken(ctx, k, valid, agent.TokenLimits{})
}

// RotateAccountKey creates a new key for signing service account tokens. Tokens signed with the newest keep previous keys
// stay valid until they expire. Older ones, or all if keep is 0, are rejected within ten seconds; their pods get new
// tokens after 80% of the tokens' lifetime. RotateAccountKey waits until the cluster is ready.
//
// The key also signs the tokens of units: see [controlplane.ControlPlane.RotateAccountKey]. With Config.ServiceAccounts.Keys it signs only
// those, and the call fails if there are no Config.Agents.
func (c *Cluster) RotateAccountKey(ctx context.Context, keep int) error {
	if c.cfg.ServiceAccounts.Keys != nil && len(c.cfg.Agents) == 0 {
		return errors.New("keelson: RotateAccountKey: the keys come from Config.ServiceAccounts.Keys: change them there")
	}
	return coreOf(c).RotateAccountKey(ctx, keep)
}

// The types of CA rotation are those of package controlplane.
type (
	CARotation = controlplane.CARotation
	CAStatus   = controlplane.CAStatus
)

// RotateCA takes one step in replacing the cluster CA without downtime; see [controlplane.ControlPlane.RotateCA].
func (c *Cluster) RotateCA(ctx context.Context, step CARotation) error {
	return coreOf(c).Wording().Error(coreOf(c).RotateCA(ctx, plane.CARotation(step)))
}

// CAStatus returns the state of the cluster CA and its rotation.
func (c *Cluster) CAStatus(ctx context.Context) (CAStatus, error) {
	status, err := coreOf(c).CAStatus(ctx)
	return CAStatus(status), err
}

// Revoke invalidates the certificates of a user, node or agent; see [controlplane.ControlPlane.Revoke].
func (c *Cluster) Revoke(ctx context.Context, user string) error {
	return coreOf(c).Wording().Error(coreOf(c).Revoke(ctx, user, false))
}

// ForceRevoke is Revoke for a name of which the cluster may have no record; see [controlplane.ControlPlane.ForceRevoke].
func (c *Cluster) ForceRevoke(ctx context.Context, user string) error {
	return coreOf(c).Revoke(ctx, user, true)
}

// LimitedAgentToken is AgentToken for one name or a number of machines, or with reserved labels for them.
func (c *Cluster) LimitedAgentToken(ctx context.Context, k *kind.Kind, valid time.Duration, limits agent.TokenLimits) (string, error) {
	return coreOf(c).AgentToken(ctx, k, valid, agentapi.TokenLimits(limits))
}

// HeldEnrollments returns the enrollments that Agents.Enroll holds, oldest first.
func (c *Cluster) HeldEnrollments(ctx context.Context) ([]agent.HeldEnrollment, error) {
	return coreOf(c).HeldEnrollments(ctx)
}

// DecideEnrollment admits or denies the held enrollment with an ID, or returns a NotFound error. Admitting fails if the machine's token
// has expired or is used up, or if a live agent has the name.
func (c *Cluster) DecideEnrollment(ctx context.Context, id string, d agent.Decision) error {
	return coreOf(c).DecideEnrollment(ctx, id, d)
}

// GatewayToken creates a bootstrap token with which gateways can join for the given time; see [controlplane.ControlPlane.GatewayToken].
func (c *Cluster) GatewayToken(ctx context.Context, valid time.Duration) (string, error) {
	return coreOf(c).GatewayToken(ctx, valid)
}
