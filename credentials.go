package keelson

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/clusterpki"
	"github.com/keelson-dev/keelson/internal/nodebootstrap"
)

// errNoAddress is returned by the methods that need the HTTPS API.
var errNoAddress = errors.New("keelson: the cluster does not listen; set Config.Listen")

// credentials waits until the cluster is ready and returns its CAs and certificates.
func (c *Cluster) credentials(ctx context.Context) (*clusterpki.Credentials, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	if c.plane.credentials == nil {
		return nil, errNoAddress
	}
	return c.plane.credentials, nil
}

// Kubeconfig returns the administrator's kubeconfig, for kubectl and any other Kubernetes client. Its client certificate
// is valid for at least four more months. Kubeconfig waits until the cluster is ready. Save the result with its Write
// method.
func (c *Cluster) Kubeconfig(ctx context.Context) (https.Kubeconfig, error) {
	cr, err := c.credentials(ctx)
	if err != nil {
		return https.Kubeconfig{}, err
	}
	return c.kubeconfig(cr.Admin())
}

// KubeconfigFor returns a kubeconfig with a new client certificate for a user, valid for one year. The user has the
// permissions that RBAC grants.
func (c *Cluster) KubeconfigFor(ctx context.Context, user authn.User) (https.Kubeconfig, error) {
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
	return c.kubeconfig(cr.Issue(user.Name, user.Groups...))
}

func (c *Cluster) kubeconfig(pair *pki.Pair, err error) (https.Kubeconfig, error) {
	if err != nil {
		return https.Kubeconfig{}, err
	}
	return https.Kubeconfig{Server: c.URL(), CAData: c.plane.credentials.CA.CertPEM(), CertData: pair.CertPEM, KeyData: pair.KeyPEM}, nil
}

// CAHash returns the hash of the cluster CA's public key, as "sha256:HEX", for JoinConfig.CAHash and kubeadm's
// --discovery-token-ca-cert-hash. It is not a secret. CAHash waits until the cluster is ready.
func (c *Cluster) CAHash(ctx context.Context) (string, error) {
	cr, err := c.credentials(ctx)
	if err != nil {
		return "", err
	}
	return cr.CA.KeyHash(), nil
}

// Servers returns the URLs of all control planes, for JoinConfig.Servers. Other machines can reach them unless
// Config.Listen is a loopback address. Servers waits until the cluster is ready.
func (c *Cluster) Servers(ctx context.Context) ([]string, error) {
	if _, err := c.credentials(ctx); err != nil {
		return nil, err
	}
	all, err := nodebootstrap.Servers(ctx, c.as("bootstrap"))
	if err != nil {
		return nil, fmt.Errorf("keelson: Servers: %w", err)
	}
	if len(all) == 0 { // there are no endpoints on loopback
		all = []string{c.externalURL()}
	}
	return all, nil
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
	if _, err := c.credentials(ctx); err != nil {
		return "", err
	}
	if c.cfg.Without&Controllers != 0 {
		return "", errors.New("keelson: JoinToken: this cluster runs without controllers, so nothing would sign the certificates of nodes")
	}
	c.plane.objects.EnsureStorageClass(ctx)
	token, err := c.plane.objects.NewJoinToken(ctx, valid)
	if err != nil {
		return "", fmt.Errorf("keelson: JoinToken: %w", err)
	}
	if c.cfg.EmbeddedNetwork {
		c.log.Warn("machines that join reach neither pods nor Services here, whose addresses are on this machine's loopback: see Config.EmbeddedNetwork")
	}
	return token, nil
}

// RotateAccountKey creates a new key for signing service account tokens. Tokens signed with the newest keep previous keys
// stay valid until they expire. Older ones, or all if keep is 0, are rejected within ten seconds; their pods get new
// tokens after 80% of the tokens' lifetime. RotateAccountKey waits until the cluster is ready. It fails if the
// application supplies the keys in Config.ServiceAccounts.Keys.
func (c *Cluster) RotateAccountKey(ctx context.Context, keep int) error {
	if c.cfg.ServiceAccounts.Keys != nil {
		return errors.New("keelson: RotateAccountKey: the keys come from Config.ServiceAccounts.Keys: change them there")
	}
	if err := c.Ready(ctx); err != nil {
		return err
	}
	if err := c.plane.keys.Rotate(ctx, keep); err != nil {
		return fmt.Errorf("keelson: RotateAccountKey: %w", err)
	}
	return nil
}
