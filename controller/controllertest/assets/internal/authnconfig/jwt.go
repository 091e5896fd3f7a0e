package authnconfig

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"net/http"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types/ref"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/oidc"
	"github.com/keelson-dev/keelson/apiserver/expr"
)

// JWT configures one provider.
type JWT struct {
	Issuer struct {
		URL                  string   `json:"url"`
		DiscoveryURL         string   `json:"discoveryURL"`
		CertificateAuthority string   `json:"certificateAuthority"`
		Audiences            []string `json:"audiences"`
		AudienceMatchPolicy  string   `json:"audienceMatchPolicy"`
		EgressSelectorType   string   `json:"egressSelectorType"`
	} `json:"issuer"`
	ClaimValidationRules []Rule `json:"claimValidationRules"`
	ClaimMappings        struct {
		Username Mapping `json:"username"`
		Groups   Mapping `json:"groups"`
		UID      Mapping `json:"uid"`
		Extra    []struct {
			Key             string `json:"key"`
			ValueExpression string `json:"valueExpression"`
		} `json:"extra"`
	} `json:"claimMappings"`
	UserValidationRules []Rule `json:"userValidationRules"`
}

// Rule requires a value of a claim, or that an expression is true.
type Rule struct {
	Claim         string `json:"claim"`
	RequiredValue string `json:"requiredValue"`
	Expression    string `json:"expression"`
	Message       string `json:"message"`
}

// Mapping takes an attribute of the user from a claim, with a prefix, or from an expression.
type Mapping struct {
	Claim      string  `json:"claim"`
	Prefix     *string `json:"prefix"`
	Expression string  `json:"expression"`
}

// mapper turns claims into users.
type mapper struct {
	JWT
	programs map[string]*expr.Program // by their text
}

// Authenticator checks the configuration and returns the provider's authenticator. No algorithms means RS256.
func (j JWT) Authenticator(algorithms []string) (authn.Authenticator, error) {
	if err := j.checkFields(); err != nil {
		return nil, err
	}
	m := &mapper{JWT: j, programs: map[string]*expr.Program{}}
	if err := m.compile(); err != nil {
		return nil, err
	}
	cfg := oidc.Config{Issuer: j.Issuer.URL, DiscoveryURL: j.Issuer.DiscoveryURL, Audiences: j.Issuer.Audiences, Algorithms: algorithms, User: m.user}
	if ca := j.Issuer.CertificateAuthority; ca != "" {
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM([]byte(ca)) {
			return nil, errors.New("issuer.certificateAuthority: want certificates in PEM")
		}
		cfg.Client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	}
	return oidc.New(cfg)
}

func (m *mapper) compile() error {
	to := m.ClaimMappings
	if (to.Username.Claim == "") == (to.Username.Expression == "") {
		return errors.New("claimMappings.username: want a claim or an expression")
	}
	lacksPrefix := (to.Username.Claim != "" && to.Username.Prefix == nil) || (to.Groups.Claim != "" && to.Groups.Prefix == nil)
	if lacksPrefix {
		return errors.New("claimMappings: a claim for username or groups needs a prefix, which may be empty")
	}
	if p := m.Issuer.AudienceMatchPolicy; p != "MatchAny" && (p != "" || len(m.Issuer.Audiences) > 1) {
		return fmt.Errorf("issuer.audienceMatchPolicy: %q, want MatchAny", p)
	}
	texts := map[string][]string{"claims": {to.Username.Expression, to.Groups.Expression, to.UID.Expression}}
	for _, extra := range to.Extra {
		texts["claims"] = append(texts["claims"], extra.ValueExpression)
	}
	for variable, rules := range map[string][]Rule{"claims": m.ClaimValidationRules, "user": m.UserValidationRules} {
		for _, rule := range rules {
			texts[variable] = append(texts[variable], rule.Expression)
		}
	}
	env, err := expr.NewEnv()
	if err != nil {
		return err
	}
	for variable, list := range texts {
		options := expr.Options{Variables: map[string]*expr.Type{variable: expr.Simple(cel.DynType, math.MaxInt32, 0)}, Result: cel.DynType}
		for _, text := range list {
			if text == "" {
				continue
			}
			if m.programs[text], err = env.Compile("dyn("+text+"\n)", options); err != nil {
				return fmt.Errorf("expression %q: %w", text, err)
			}
		}
	}
	return nil
}

func (m *mapper) user(ctx context.Context, claims map[string]any) (u authn.User, err error) {
	if err := m.validate(ctx, m.ClaimValidationRules, "claims", claims); err != nil {
		return u, err
	}
	to := m.ClaimMappings
	if verified, given := claims["email_verified"]; to.Username.Claim == "email" && given && verified != true {
		return u, errors.New("email not verified")
	}
	names, nameErr := m.values(ctx, to.Username, claims)
	uids, uidErr := m.values(ctx, to.UID, claims)
	u.Groups, err = m.values(ctx, to.Groups, claims)
	if err := cmp.Or(nameErr, uidErr, err); err != nil {
		return u, err
	}
	if len(names) != 1 {
		return u, fmt.Errorf("the claims yield %d user names, want one", len(names))
	}
	u.Name, u.Extra = names[0], map[string][]string{}
	if len(uids) > 0 {
		u.UID = uids[0]
	}
	for _, extra := range to.Extra {
		values, err := m.values(ctx, Mapping{Expression: extra.ValueExpression}, claims)
		if err != nil {
			return u, err
		}
		if len(values) > 0 {
			u.Extra[extra.Key] = values
		}
	}
	return u, m.validate(ctx, m.UserValidationRules, "user", map[string]any{"username": u.Name, "uid": u.UID, "groups": u.Groups, "extra": u.Extra})
}

func (m *mapper) validate(ctx context.Context, rules []Rule, variable string, value map[string]any) error {
	for _, rule := range rules {
		if rule.Claim != "" {
			if got, ok := value[rule.Claim].(string); !ok || got != rule.RequiredValue {
				return fmt.Errorf("required claim %s is not %q", rule.Claim, rule.RequiredValue)
			}
			continue
		}
		ok, _, err := m.programs[rule.Expression].Eval(ctx, map[string]any{variable: value})
		if err != nil {
			return fmt.Errorf("validation expression %q: %w", rule.Expression, err)
		}
		if ok != true {
			return fmt.Errorf("validation expression %q failed: %s", rule.Expression, rule.Message)
		}
	}
	return nil
}

// values returns the non-empty strings that a mapping yields.
func (m *mapper) values(ctx context.Context, from Mapping, claims map[string]any) (out []string, err error) {
	value, prefix := claims[from.Claim], ""
	if from.Expression != "" {
		if value, _, err = m.programs[from.Expression].Eval(ctx, map[string]any{"claims": claims}); err != nil {
			return nil, fmt.Errorf("expression %q: %w", from.Expression, err)
		}
	} else if from.Prefix != nil {
		prefix = *from.Prefix
	}
	var items []any
	switch v := value.(type) {
	case nil, structpb.NullValue:
	case []any:
		items = v
	case []ref.Val:
		for _, item := range v {
			items = append(items, item.Value())
		}
	default:
		items = []any{v}
	}
	for _, item := range items {
		text, ok := item.(string)
		if !ok {
			return nil, fmt.Errorf("%s yields a %T, want strings", cmp.Or(from.Expression, from.Claim), item)
		}
		if text != "" {
			out = append(out, prefix+text)
		}
	}
	return out, nil
}
