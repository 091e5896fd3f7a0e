package nodebootstrap

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/certs/certrotation"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
)

// Joiner is a node, an agent or a gateway.
type Joiner struct {
	Name            string
	TokenSource     string               // the method and the command that create its tokens, for errors
	Client, Serving certrotation.Profile // Serving has no Signer if the joiner needs no such certificate

	// DisableCompression is for a joiner that reads few objects. A compressed watch costs both ends more than it saves then.
	DisableCompression bool

	// WorksOffline is for a joiner that has work stored on its disk. It restarts even if a control plane denies it a new certificate.
	WorksOffline bool

	// AcceptsCredential is for a joiner whose Config.Token may be the credential of the cluster's secret.
	AcceptsCredential bool

	// OnReenroll gets the result of each attempt to replace a client certificate that is missing or has expired. It may be nil.
	OnReenroll func(error)

	// WatchesServers is for a joiner that may watch the Endpoints of the control planes. Others call Identity.Announce.
	WatchesServers bool

	// Check runs with the token's client before the first certificate is requested. joined reports whether the directory
	// has joined before.
	Check func(ctx context.Context, c client.Client, joined bool) error

	// Admit runs with the joiner's own client, and reports whether the cluster would accept its object. Later that could
	// only be logged.
	Admit func(ctx context.Context, c client.Client) error
}

// Node returns the Joiner of a node that will register with the given name, labels and taints.
func Node(node *corev1.Node) Joiner {
	j := Joiner{Name: node.Name, TokenSource: `Cluster.JoinToken or "token create node"`, WatchesServers: true}
	j.Client, j.Serving = certrotation.Node(node.Name)
	j.Check = func(ctx context.Context, c client.Client, joined bool) error {
		other, err := client.For(c, kind.Node).Get(ctx, "", node.Name)
		switch {
		case err == nil && controller.NodeReady(other) && !joined:
			return fmt.Errorf("Node.Name: the cluster has a node %s, which is ready: choose another name, or give this machine the DataDir that it had", node.Name)
		case apierrors.IsForbidden(err): // a token created by other means may not read nodes
			return nil
		}
		return client.IgnoreNotFound(err)
	}
	j.Admit = func(ctx context.Context, c client.Client) error {
		if _, err := client.For(c, kind.Node).Create(ctx, node.DeepCopy(), client.DryRun()); err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("Node.Kubelet: the cluster rejects this node: %w", err)
		}
		return nil
	}
	return j
}

var tokenForm = regexp.MustCompile(`^[a-z0-9]{6}\.[a-z0-9]{16}$`)

// Validate checks the form of Servers, CAHash and Token.
func (c *Config) Validate() error {
	if len(c.Servers) == 0 {
		return errors.New("Servers: empty, want the URL of the cluster's API, such as https://10.0.0.1:6443")
	}
	if clustersecret.Appears(fmt.Sprint(c.Servers, c.CAHash)) { // the errors below quote them
		return errors.New("Servers or CAHash has a secret or a credential: a credential belongs in Token")
	}
	for i, text := range c.Servers {
		if u, err := url.Parse(text); err != nil || u.Scheme != "https" || u.Host == "" {
			return fmt.Errorf("Servers[%d]: %q, want a URL such as https://10.0.0.1:6443", i, text)
		}
	}
	if c.HasCredential() {
		return c.validateCredential()
	}
	if c.Joiner.AcceptsCredential && c.CAHash == "" && c.Token == "" {
		return errors.New("Token and CAHash are empty: set Token to the agents' credential, or set CAHash to join with a token")
	}
	text, ok := strings.CutPrefix(c.CAHash, "sha256:")
	if sum, err := hex.DecodeString(text); !ok || err != nil || len(sum) != 32 {
		return fmt.Errorf("CAHash: %q, want sha256: and 64 hexadecimal digits, as Cluster.CAHash returns", c.CAHash)
	}
	if c.Token != "" && !tokenForm.MatchString(c.Token) { // an error must not reveal the token
		return fmt.Errorf("Token: it has %d characters, want 6, a dot and 16, lower-case letters and digits, as %s returns", len(c.Token), c.Joiner.TokenSource)
	}
	return nil
}
