package nodebootstrap

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/certs/trust"
)

// proofTimeout is how long one server may take to prove the secret and send its CAs.
const proofTimeout = 10 * time.Second

// HasCredential reports whether Token is meant as the agents' credential, which also takes the place of CAHash.
func (c *Config) HasCredential() bool { return clustersecret.Appears(c.Token) }

func (c *Config) validateCredential() error {
	if !c.Joiner.AcceptsCredential {
		return fmt.Errorf("Token: a secret is only for members, and a credential only for agents: use %s", c.Joiner.TokenSource)
	}
	if _, err := clustersecret.ParseCredentials(c.Token); err != nil {
		return fmt.Errorf("Token: %w", err)
	}
	if c.CAHash != "" {
		return errors.New("CAHash is set, but Token is a credential, which verifies the cluster by itself: unset CAHash")
	}
	return nil
}

// isConfigured reports whether some saved CAs are those of the configured cluster. A credential names no CA, so with one, a directory
// stays with the cluster that it has joined.
func (id *Identity) isConfigured(saved *trustedCAs) bool {
	return saved.knows(id.cfg.CAHash) || (id.cfg.HasCredential() && len(saved.anchors) > 0)
}

// prove trusts the CAs of the first server that proves the secret of one of the credentials, and returns that credential.
func (id *Identity) prove(ctx context.Context) (token string, _ error) {
	credentials, err := clustersecret.ParseCredentials(id.cfg.Token)
	if err != nil {
		return "", err
	}

	var problems []string
	allDiffer := true
	for _, server := range id.ordered(id.savedServers()) {
		proven, token, err := id.proveAt(ctx, credentials, server)
		if err == nil {
			return token, id.trustProven(proven)
		}
		problems = append(problems, fmt.Sprintf("%s: %v", server, err))
		allDiffer = allDiffer && errors.Is(err, clustersecret.ErrOtherSecret)
	}
	if allDiffer {
		return "", fmt.Errorf("Token is not the credential of the cluster at %s, since %w: derive it from the members' current one",
			strings.Join(id.cfg.Servers, ", "), clustersecret.ErrOtherSecret)
	}
	const reason = "waiting for a member that is ready and has the credential's secret: "
	return "", apierrors.NewServiceUnavailable(reason + strings.Join(problems, "; "))
}

func (id *Identity) proveAt(ctx context.Context, credentials clustersecret.Credentials, server string) (*trustedCAs, string, error) {
	u, err := url.Parse(server)
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	path := "/api/v1/namespaces/" + metav1.NamespacePublic + "/configmaps/" + trust.MapName
	resp, token, err := credentials.Call(ctx, id.Dial, clustersecret.Request{Address: addressOf(u), Method: http.MethodGet, Path: path})
	if err != nil {
		return nil, "", err
	}
	if resp.Code != http.StatusOK {
		return nil, "", fmt.Errorf("%.200s", strings.TrimSpace(string(resp.Body)))
	}

	var m corev1.ConfigMap
	if err := json.Unmarshal(resp.Body, &m); err != nil {
		return nil, "", err
	}
	t, err := trustIn(&m)
	return t, token, err
}

// trustProven replaces the trusted CAs, unless the directory has joined another cluster with the same secret.
func (id *Identity) trustProven(proven *trustedCAs) error {
	saved := id.savedTrust().anchors
	isKnown := func(ca *x509.Certificate) bool { return proven.knows(pki.KeyHash(ca)) }
	if len(saved) > 0 && !slices.ContainsFunc(saved, isKnown) {
		return fmt.Errorf("%s has a certificate of another cluster; remove it to join this one", id.cfg.Dir)
	}
	id.trust.Store(proven)
	return nil
}

// bearerToken returns the token to enroll with. A credential lasts longer than a CA, so it is sent only to the holder of a CA that a member
// has just vouched for. With optional, a credential that the cluster has replaced counts as no token.
func (id *Identity) bearerToken(ctx context.Context, optional bool) (string, error) {
	if !id.cfg.HasCredential() {
		return id.cfg.Token, nil
	}
	token, err := id.prove(ctx)
	if optional && errors.Is(err, clustersecret.ErrOtherSecret) {
		return "", nil
	}
	return token, err
}
