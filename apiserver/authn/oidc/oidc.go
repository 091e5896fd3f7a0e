package oidc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"

	"github.com/keelson-dev/keelson/apiserver/authn"
)

// Config says whose tokens are taken, and what they mean. Issuer and Audiences are required.
type Config struct {
	Issuer    string   // the provider's https URL, as its tokens name it
	Audiences []string // the client ids that tokens may be for

	UsernameClaim  string // which claim names the user; empty means sub
	UsernamePrefix string // put before it; empty means the issuer and "#", or nothing for the claim email; "-" means nothing
	GroupsClaim    string // which claim lists the groups, or names one; empty means that there are none
	GroupsPrefix   string // put before each

	RequiredClaims map[string]string // claims that a token must have, with their values
	Algorithms     []string          // with which tokens may be signed; nil means RS256

	// User turns the claims of a verified token into a user, in place of the four fields for names and groups. It may return
	// names that begin with "system:". Nil means those fields.
	User func(ctx context.Context, claims map[string]any) (authn.User, error)

	DiscoveryURL string // of the discovery document; empty means Issuer + "/.well-known/openid-configuration"

	Client *http.Client // reaches the provider; nil means one with the system's authorities that follows no redirect away from https
}

// Algorithms that prove who signed. Those with a shared secret are not among them, nor is "none".
var asymmetric = []string{"RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "EdDSA"}

const (
	maxToken = 64 << 10 // bytes; what is longer is not looked into
	leeway   = 5 * time.Minute
)

type provider struct {
	cfg      Config
	verifier *gooidc.IDTokenVerifier
}

// New checks the configuration, and asks the provider for nothing yet. The Authenticator is an authn.Reviewer.
func New(cfg Config) (authn.Authenticator, error) {
	if u, err := url.Parse(cfg.Issuer); err != nil || u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, fmt.Errorf("oidc: Config.Issuer: %q, want an https URL without a query", cfg.Issuer)
	}
	if len(cfg.Audiences) == 0 || slices.Contains(cfg.Audiences, "") {
		return nil, errors.New("oidc: Config.Audiences: want at least one client id, or tokens for anybody would be good here")
	}
	p := &provider{cfg: cfg}
	for _, name := range cfg.Algorithms {
		if !slices.Contains(asymmetric, name) {
			return nil, fmt.Errorf("oidc: Config.Algorithms: %q, want some of %v", name, asymmetric)
		}
	}
	if p.cfg.UsernameClaim == "" {
		p.cfg.UsernameClaim = "sub"
	}
	switch {
	case cfg.UsernamePrefix == "-":
		p.cfg.UsernamePrefix = ""
	case cfg.UsernamePrefix == "" && p.cfg.UsernameClaim != "email":
		p.cfg.UsernamePrefix = cfg.Issuer + "#"
	}
	if cfg.User == nil {
		p.cfg.User = p.named
	}
	discovery := cmp.Or(cfg.DiscoveryURL, strings.TrimSuffix(cfg.Issuer, "/")+"/.well-known/openid-configuration")
	if cfg.DiscoveryURL != "" && !strings.HasPrefix(discovery, "https://") {
		return nil, fmt.Errorf("oidc: Config.DiscoveryURL: %q, want an https URL", cfg.DiscoveryURL)
	}
	p.verifier = gooidc.NewVerifier(cfg.Issuer, newKeys(cfg.Issuer, discovery, cfg.Client), &gooidc.Config{
		SupportedSigningAlgs: slices.Clone(cfg.Algorithms),
		SkipClientIDCheck:    true, // it takes only one, so user checks the audiences
	})
	return authn.TokenFunc(p.authenticate), nil
}

func (p *provider) authenticate(ctx context.Context, token string) (authn.User, bool, error) {
	if len(token) > maxToken {
		return authn.User{}, false, nil
	}
	if issuer, ok := authn.ClaimedIssuer(token); !ok || issuer != p.cfg.Issuer {
		return authn.User{}, false, nil
	}
	u, err := p.user(ctx, token)
	if err != nil {
		return authn.User{}, false, fmt.Errorf("%w: oidc: %w", authn.ErrInvalid, err)
	}
	return authn.Authenticated(u), true, nil
}

func (p *provider) user(ctx context.Context, token string) (authn.User, error) {
	verified, err := p.verifier.Verify(ctx, token)
	if err != nil {
		return authn.User{}, err
	}
	if time.Until(verified.IssuedAt) > leeway {
		return authn.User{}, fmt.Errorf("the token is issued in the future, at %v", verified.IssuedAt)
	}
	if !slices.ContainsFunc(p.cfg.Audiences, func(a string) bool { return slices.Contains(verified.Audience, a) }) {
		return authn.User{}, fmt.Errorf("expected audience in %q got %q", p.cfg.Audiences, verified.Audience)
	}

	claims := map[string]any{}
	if err := verified.Claims(&claims); err != nil {
		return authn.User{}, err
	}
	for name, want := range p.cfg.RequiredClaims {
		if got, ok := claims[name].(string); !ok || got != want {
			return authn.User{}, fmt.Errorf("required claim %s is not %q", name, want)
		}
	}

	id, _ := claims["jti"].(string)
	u, err := p.cfg.User(ctx, claims)
	if id != "" {
		extra := map[string][]string{authn.ExtraCredential: {"JTI=" + id}}
		maps.Copy(extra, u.Extra)
		u.Extra = extra
	}
	return u, err
}

// named makes a user of claims.
func (p *provider) named(_ context.Context, claims map[string]any) (u authn.User, err error) {
	name, ok := claims[p.cfg.UsernameClaim].(string)
	if !ok || name == "" {
		return u, fmt.Errorf("the claim %q, which names the user, is missing or no text", p.cfg.UsernameClaim)
	}
	if verified, there := claims["email_verified"]; p.cfg.UsernameClaim == "email" && there && verified != true { // some providers say it in a text
		return u, errors.New("email not verified")
	}
	u.Name = p.cfg.UsernamePrefix + name
	if p.cfg.GroupsClaim != "" {
		switch groups := claims[p.cfg.GroupsClaim].(type) {
		case nil:
		case string:
			u.Groups = []string{p.cfg.GroupsPrefix + groups}
		case []any:
			for _, g := range groups {
				text, ok := g.(string)
				if !ok {
					return u, fmt.Errorf("the claim %q lists something that is no text", p.cfg.GroupsClaim)
				}
				u.Groups = append(u.Groups, p.cfg.GroupsPrefix+text)
			}
		default:
			return u, fmt.Errorf("the claim %q is neither a text nor a list", p.cfg.GroupsClaim)
		}
	}
	for _, n := range append([]string{u.Name}, u.Groups...) {
		if strings.HasPrefix(n, "system:") {
			return authn.User{}, fmt.Errorf("the name %q is the cluster's own; set a prefix", n)
		}
	}
	return u, nil
}
