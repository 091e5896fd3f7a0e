package serviceaccount

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"
	"uuid"

	"github.com/go-jose/go-jose/v4/jwt"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
)

// DefaultIssuer is who makes tokens unless Config.Issuer says otherwise.
const DefaultIssuer = "https://kubernetes.default.svc"

// legacyIssuer is who makes the tokens without an end that are kept in Secrets. Source: kube-apiserver.
const legacyIssuer = "kubernetes/serviceaccount"

// Config says who makes tokens, for whom, and with which keys. The zero value works.
type Config struct {
	// Issuer is the https URL that tokens name as their maker; whoever else is to verify them reads its discovery document
	// there. Empty means DefaultIssuer.
	Issuer string

	// FormerIssuers are further ones whose tokens are still good, for as long as the issuer is being changed.
	FormerIssuers []string

	// Audiences are the names that the API server goes by. A token must be for one of them, and is for all of them when its
	// request names none. Nil means the issuer.
	Audiences []string

	// Keys answers with all keys: the first signs, every one verifies. It is called for each token that is made and for each
	// that was not seen lately. Nil means one key that is made when it is needed, and lost with the process.
	Keys func(ctx context.Context) ([]Key, error)

	// ExactExpiration turns off the extension of the tokens that pods get by default, like kube-apiserver's
	// --service-account-extend-token-expiration=false. See Tokens.Sign.
	ExactExpiration bool

	// KeySetURL is the jwks_uri of the discovery document. Empty means the host through which the document was requested.
	KeySetURL string
}

// Tokens makes and checks tokens. Make one with New.
type Tokens struct {
	cfg      Config
	client   client.Client
	verified *ttlcache.Cache[*content]
}

// New checks the configuration. c reads what tokens refer to.
func New(cfg Config, c client.Client) (*Tokens, error) {
	if c == nil {
		return nil, errors.New("serviceaccount: a client is required")
	}
	if cfg.Issuer == "" {
		cfg.Issuer = DefaultIssuer
	}
	if u, err := url.Parse(cfg.Issuer); err != nil || u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, fmt.Errorf("serviceaccount: Config.Issuer: %q, want an https URL without a query, such as %s", cfg.Issuer, DefaultIssuer)
	}
	if cfg.Audiences == nil {
		cfg.Audiences = []string{cfg.Issuer}
	}
	if slices.Contains(cfg.Audiences, "") || len(cfg.Audiences) == 0 {
		return nil, errors.New("serviceaccount: Config.Audiences: want at least one name, and none that is empty")
	}
	if cfg.Keys == nil {
		cfg.Keys = passing()
	}
	return &Tokens{cfg: cfg, client: c, verified: ttlcache.New[*content](maxVerified)}, nil
}

// passing is one key that is made at the first call.
func passing() func(context.Context) ([]Key, error) {
	key := sync.OnceValues(GenerateKey)
	return func(context.Context) ([]Key, error) {
		k, err := key()
		return []Key{k}, err
	}
}

// Audiences are the names that the API server goes by.
func (t *Tokens) Audiences() []string { return slices.Clone(t.cfg.Audiences) }

// Grant says what a token is for.
type Grant struct {
	Account   *corev1.ServiceAccount // required
	Audiences []string               // whom it may be shown to; none means the API server
	Validity  time.Duration          // required

	// The token ends with at most one of these: the pod or the Secret, or the node when there is neither. The node beside a
	// pod is only told.
	Pod    *corev1.Pod
	Secret *corev1.Secret
	Node   *corev1.Node
}

const (
	injectedValidity = 3607 * time.Second // marks the token that admission mounts into every pod
	extendedValidity = 365 * 24 * time.Hour
)

// Sign creates a token that is valid from now on.
//
// As in kube-apiserver, a token for the API server that is bound to a pod and requested for 3607 seconds is valid for a
// year, or until the pod is deleted, because some applications read it only once. Its warnafter claim has the requested expiration.
func (t *Tokens) Sign(ctx context.Context, g Grant) (string, error) {
	if g.Account == nil || g.Validity <= 0 || g.Pod != nil && g.Secret != nil || g.Secret != nil && g.Node != nil {
		return "", errors.New("serviceaccount: a token needs an account and a validity, and ends with one other object at most")
	}
	if len(g.Audiences) == 0 {
		g.Audiences = t.cfg.Audiences
	}
	now := time.Now()
	registered := jwt.Claims{
		Issuer: t.cfg.Issuer, Subject: authn.ServiceAccount(g.Account.Namespace, g.Account.Name), Audience: g.Audiences,
		ID:       uuid.NewV4().String(),
		IssuedAt: jwt.NewNumericDate(now), NotBefore: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(g.Validity)),
	}
	own := claims{bound{Namespace: g.Account.Namespace, Account: ref{g.Account.Name, string(g.Account.UID)}}}
	if g.Pod != nil {
		own.Kubernetes.Pod = &ref{g.Pod.Name, string(g.Pod.UID)}
		foreign := slices.ContainsFunc(g.Audiences, func(a string) bool { return !slices.Contains(t.cfg.Audiences, a) })
		if g.Validity == injectedValidity && !foreign && !t.cfg.ExactExpiration {
			own.Kubernetes.WarnAfter, registered.Expiry = registered.Expiry, jwt.NewNumericDate(now.Add(extendedValidity))
		}
	}
	if g.Secret != nil {
		own.Kubernetes.Secret = &ref{g.Secret.Name, string(g.Secret.UID)}
	}
	if g.Node != nil {
		own.Kubernetes.Node = &ref{g.Node.Name, string(g.Node.UID)}
	}
	return t.sign(ctx, registered, own)
}

// Legacy makes the token that a Secret of type kubernetes.io/service-account-token asks for. It has no end, and is good for as
// long as the Secret holds it.
func (t *Tokens) Legacy(ctx context.Context, account *corev1.ServiceAccount, secret *corev1.Secret) (string, error) {
	return t.sign(ctx, jwt.Claims{Issuer: legacyIssuer, Subject: authn.ServiceAccount(account.Namespace, account.Name)},
		legacy{Namespace: account.Namespace, SecretName: secret.Name, Account: account.Name, AccountUID: string(account.UID)})
}

func (t *Tokens) sign(ctx context.Context, registered jwt.Claims, own any) (string, error) {
	keys, err := t.cfg.Keys(ctx)
	if err != nil {
		return "", fmt.Errorf("serviceaccount: read the keys: %w", err)
	}
	if len(keys) == 0 {
		return "", errors.New("serviceaccount: there is no key to sign with")
	}
	signer, err := keys[0].signer()
	if err != nil {
		return "", err
	}
	token, err := jwt.Signed(signer).Claims(registered).Claims(audiences{registered.Audience}).Claims(own).Serialize()
	if err != nil {
		return "", fmt.Errorf("serviceaccount: sign: %w", err)
	}
	if len(token) > maxToken {
		return "", fmt.Errorf("serviceaccount: the token would have %d bytes, at most %d are taken: ask for fewer or shorter audiences", len(token), maxToken)
	}
	return token, nil
}
