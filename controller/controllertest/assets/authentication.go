package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/serviceaccount"
	"github.com/keelson-dev/keelson/apiserver/authn/webhook"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// authenticationFlags select the authenticators.
type authenticationFlags struct {
	anonymous, bootstrapTokens bool
	clientCA, tokens           string
	frontProxy                 frontProxyFlags
	jwt                        jwtFlags

	issuers, audiences, verifyKeys *[]string
	signingKey, keySetURL          string
	extendTokens                   bool

	webhook, webhookVersion string
	webhookTTL              time.Duration
}

func (f *authenticationFlags) declare(o options) {
	o.BoolVar(&f.anonymous, "anonymous-auth", true, "treat requests without credentials as system:anonymous, except with AlwaysAllow; health and version are always public")
	o.BoolVar(&f.bootstrapTokens, "enable-bootstrap-token-auth", false, "accept the bootstrap tokens in kube-system")
	o.StringVar(&f.clientCA, "client-ca-file", "", "the CAs of client certificates")
	o.StringVar(&f.tokens, "token-auth-file", "", `lines of token,user,uid,"group,group"`)
	f.issuers = o.list("service-account-issuer", "the issuer of service account tokens; further ones are accepted")
	f.audiences = o.list("api-audiences", "the audiences of the API server; the default is the issuer")
	f.verifyKeys = o.list("service-account-key-file", "keys that verify service account tokens")
	o.StringVar(&f.signingKey, "service-account-signing-key-file", "", "the key that signs them")
	o.StringVar(&f.keySetURL, "service-account-jwks-uri", "", "the jwks_uri of the OpenID discovery document")
	o.BoolVar(&f.extendTokens, "service-account-extend-token-expiration", true, "extend the default tokens of pods to a year")
	o.StringVar(&f.webhook, "authentication-token-webhook-config-file", "", "a kubeconfig for a service that reviews tokens")
	o.StringVar(&f.webhookVersion, "authentication-token-webhook-version", "v1beta1", "must be set to v1 with that file")
	o.DurationVar(&f.webhookTTL, "authentication-token-webhook-cache-ttl", 2*time.Minute, "how long its responses are cached")
	f.frontProxy.declare(o)
	f.jwt.declare(o)
}

func (f *authenticationFlags) apply(c *keelson.Config) error {
	c.AllowAnonymous = f.anonymous
	if err := f.frontProxy.apply(c); err != nil {
		return err
	}
	if f.clientCA != "" {
		roots, text, err := readCAs(f.clientCA)
		if err != nil {
			return fmt.Errorf("--client-ca-file: %w", err)
		}
		c.Authenticators = append(c.Authenticators, authn.Certificates(roots))
		c.FrontProxy.Authentication["client-ca-file"] = text
	}
	if !f.bootstrapTokens {
		adjust(c, func(cfg *apiserver.Config) { cfg.AuthenticatorFrom = nil })
	}
	return errors.Join(f.tokenFile(c), f.accounts(c), f.jwt.apply(c), f.tokenWebhook(c))
}

// readCAs returns the certificates in a PEM file, and the file's text.
func readCAs(name string) (*x509.CertPool, string, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, "", err
	}
	if data, err = yamlfile.Text(data); err != nil {
		return nil, "", fmt.Errorf("%s: %w", name, err)
	}
	certs := trust.ParseCertificates(data)
	if len(certs) == 0 {
		return nil, "", fmt.Errorf("%s: want certificates in PEM", name)
	}
	if all := bytes.Count(data, []byte("-----BEGIN CERTIFICATE-----")); len(certs) < all {
		return nil, "", fmt.Errorf("%s: only %d of its %d certificates can be read: want intact PEM", name, len(certs), all)
	}
	return trust.PoolOf(certs), string(data), nil
}

func (f *authenticationFlags) tokenWebhook(c *keelson.Config) error {
	if f.webhook == "" {
		return nil
	}
	if f.webhookVersion != "v1" {
		return fmt.Errorf("--authentication-token-webhook-version: %s is not supported: want v1", f.webhookVersion)
	}
	url, sender, err := webhookClient(f.webhook)
	if err != nil {
		return fmt.Errorf("--authentication-token-webhook-config-file: %w", err)
	}
	service, err := webhook.New(webhook.Config{URL: url, Client: sender, TTL: cmp.Or(f.webhookTTL, -1)})
	if err != nil {
		return fmt.Errorf("--authentication-token-webhook-config-file: %w", err)
	}
	c.Authenticators = append(c.Authenticators, service)
	return nil
}

// webhookClient returns the URL in a kubeconfig file, and a client with its CA and credentials.
func webhookClient(kubeconfig string) (string, *http.Client, error) {
	cfg, err := https.LoadKubeconfig(kubeconfig)
	if err != nil {
		return "", nil, err
	}
	if as := cfg.Impersonate; len(as.Username)+len(as.UID)+len(as.Groups)+len(as.Extra) > 0 {
		return "", nil, fmt.Errorf("%s: a webhook's user cannot impersonate: remove as, as-uid, as-groups and as-user-extra", kubeconfig)
	}
	if cfg.Insecure && len(cfg.CAData) > 0 {
		return "", nil, fmt.Errorf("%s: want certificate-authority or insecure-skip-tls-verify, not both", kubeconfig)
	}
	config := &tls.Config{ServerName: cfg.ServerName, InsecureSkipVerify: cfg.Insecure}
	if len(cfg.CAData) > 0 {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(cfg.CAData) {
			return "", nil, fmt.Errorf("%s: want a certificate authority in PEM", kubeconfig)
		}
	}
	if len(cfg.CertData)+len(cfg.KeyData) > 0 {
		pair, err := tls.X509KeyPair(cfg.CertData, cfg.KeyData)
		if err != nil {
			return "", nil, fmt.Errorf("%s: %w", kubeconfig, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	transport := &http.Transport{TLSClientConfig: config, DisableCompression: cfg.DisableCompression}
	return cfg.Server, &http.Client{Transport: bearer{cfg.Token, transport}}, nil
}

// bearer adds a token, if it is not empty, to requests.
type bearer struct {
	token string
	next  http.RoundTripper
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(r)
}

func (f *authenticationFlags) tokenFile(c *keelson.Config) error {
	if f.tokens == "" {
		return nil
	}
	data, err := os.ReadFile(f.tokens)
	if err != nil {
		return fmt.Errorf("--token-auth-file: %w", err)
	}
	if c.Tokens, err = parseTokens(data); err != nil {
		return fmt.Errorf("--token-auth-file: %s: %w", f.tokens, err)
	}
	return nil
}

func (f *authenticationFlags) accounts(c *keelson.Config) error {
	if len(*f.issuers) > 0 {
		c.ServiceAccounts.Issuer, c.ServiceAccounts.FormerIssuers = (*f.issuers)[0], (*f.issuers)[1:]
	}
	c.ServiceAccounts.Audiences = *f.audiences
	c.ServiceAccounts.ExactExpiration = !f.extendTokens
	if f.keySetURL != "" {
		if !strings.HasPrefix(f.keySetURL, "https://") {
			return fmt.Errorf("--service-account-jwks-uri: %q, want an https URL", f.keySetURL)
		}
		c.ServiceAccounts.KeySetURL = f.keySetURL
	}
	if f.signingKey == "" {
		return nil
	}
	var keys []serviceaccount.Key
	for _, name := range append([]string{f.signingKey}, *f.verifyKeys...) {
		data, err := os.ReadFile(name)
		if err != nil {
			return fmt.Errorf("service account keys: %w", err)
		}
		some, err := serviceaccount.ParseKeys(data)
		if err != nil {
			return fmt.Errorf("service account keys: %s: %w", name, err)
		}
		keys = append(keys, some...)
	}
	c.ServiceAccounts.Keys = func(context.Context) ([]serviceaccount.Key, error) { return keys, nil }
	return nil
}
