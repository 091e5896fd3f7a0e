package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/controller/controllertest/assets/internal/authnconfig"
)

// jwtFlags configure OpenID Connect providers, by --oidc-* flags or in a file.
type jwtFlags struct {
	file                       string
	issuer, clientID, ca       string
	userClaim, userPrefix      string
	groupsClaim, groupsPrefix  string
	requiredClaims, algorithms *[]string
}

func (f *jwtFlags) declare(o options) {
	o.StringVar(&f.file, "authentication-config", "", "an AuthenticationConfiguration; changes to its JWT authenticators take effect at once")
	o.StringVar(&f.issuer, "oidc-issuer-url", "", "the https URL of an OpenID Connect provider")
	o.StringVar(&f.clientID, "oidc-client-id", "", "the audience of its tokens")
	o.StringVar(&f.ca, "oidc-ca-file", "", "the CAs of its certificate; the default is the host's")
	o.StringVar(&f.userClaim, "oidc-username-claim", "sub", "the claim with the user's name")
	o.StringVar(&f.userPrefix, "oidc-username-prefix", "", "a prefix for it, or - for none; the default is the issuer and #, except for the claim email")
	o.StringVar(&f.groupsClaim, "oidc-groups-claim", "", "the claim with the user's groups")
	o.StringVar(&f.groupsPrefix, "oidc-groups-prefix", "", "a prefix for them")
	f.requiredClaims = o.list("oidc-required-claim", "a claim that tokens must have, as NAME=VALUE")
	f.algorithms = o.list("oidc-signing-algs", "the signing algorithms; the default is RS256")
}

func (f *jwtFlags) apply(c *keelson.Config) error {
	switch flags := f.issuer != "" || f.clientID != ""; {
	case flags && f.file != "":
		return errors.New("--authentication-config excludes the --oidc-* flags")
	case flags:
		provider, err := f.provider()
		if err != nil {
			return fmt.Errorf("--oidc-*: %w", err)
		}
		c.Authenticators = append(c.Authenticators, provider)
	case f.file != "":
		providers, anonymous, err := authnconfig.Open(f.file)
		if err != nil {
			return fmt.Errorf("--authentication-config: %w", err)
		}
		c.Authenticators = append(c.Authenticators, providers)
		if anonymous != nil {
			restrictAnonymous(c, anonymous)
		}
	}
	return nil
}

// provider translates the --oidc-* flags to the file's form.
func (f *jwtFlags) provider() (authn.Authenticator, error) {
	prefix := f.userPrefix
	switch {
	case prefix == "-":
		prefix = ""
	case prefix == "" && f.userClaim != "email":
		prefix = f.issuer + "#"
	}
	var jwt authnconfig.JWT
	jwt.Issuer.URL, jwt.Issuer.Audiences = f.issuer, []string{f.clientID}
	jwt.ClaimMappings.Username = authnconfig.Mapping{Claim: f.userClaim, Prefix: &prefix}
	jwt.ClaimMappings.Groups = authnconfig.Mapping{Claim: f.groupsClaim, Prefix: &f.groupsPrefix}
	for _, pair := range *f.requiredClaims {
		claim, value, _ := strings.Cut(pair, "=")
		jwt.ClaimValidationRules = append(jwt.ClaimValidationRules, authnconfig.Rule{Claim: claim, RequiredValue: value})
	}
	if f.ca != "" {
		data, err := os.ReadFile(f.ca)
		if err != nil {
			return nil, err
		}
		jwt.Issuer.CertificateAuthority = string(data)
	}
	return jwt.Authenticator(*f.algorithms)
}

// restrictAnonymous allows anonymous requests as the file specifies: to no path, to all, or to some.
func restrictAnonymous(c *keelson.Config, anonymous *authnconfig.Anonymous) {
	if c.AllowAnonymous = anonymous.Enabled; len(anonymous.Conditions) == 0 {
		return
	}
	adjust(c, func(cfg *apiserver.Config) {
		// An error counts only if no other authenticator knows the user.
		cfg.Authenticator = authn.Union(cfg.Authenticator, authn.Func(func(r *http.Request) (authn.User, bool, error) {
			if slices.Contains(anonymous.Conditions, authnconfig.Condition{Path: r.URL.Path}) {
				return authn.User{}, false, nil
			}
			return authn.User{}, false, fmt.Errorf("%w: anonymous requests are not allowed on this path", authn.ErrInvalid)
		}))
	})
}
