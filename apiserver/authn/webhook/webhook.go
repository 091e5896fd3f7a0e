package webhook

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
)

// Config says whom to ask. URL is required.
type Config struct {
	URL       string        // where TokenReviews are posted to; https
	Client    *http.Client  // carries them, with whatever proves who asks; nil means http.DefaultTransport. Redirects are not followed in either case
	Audiences []string      // the names that the API server goes by, one of which a token must be for; nil leaves that to the service
	TTL       time.Duration // how long a yes counts; 0 means 2 min, a negative time means that each request asks
}

const (
	timeout     = 10 * time.Second // of one question, which a busy service is asked several times (hook.Review)
	rememberNo  = 10 * time.Second
	maxRemember = 4096
	maxToken    = 64 << 10
)

type service struct {
	cfg   Config
	known *ttlcache.Cache[verdict]
}

type verdict struct {
	user authn.User
	ok   bool
}

// New checks the configuration. The Authenticator is an authn.Reviewer.
func New(cfg Config) (authn.Authenticator, error) {
	if u, err := url.Parse(cfg.URL); err != nil || u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("webhook: Config.URL: %q, want an https URL: it is shown tokens", cfg.URL)
	}
	if cfg.TTL == 0 {
		cfg.TTL = 2 * time.Minute
	}
	s := &service{cfg: cfg, known: ttlcache.New[verdict](maxRemember)}
	return authn.TokenFunc(s.authenticate), nil
}

func (s *service) authenticate(ctx context.Context, token string) (authn.User, bool, error) {
	if len(token) > maxToken {
		return authn.User{}, false, nil
	}
	key := sha256.Sum256([]byte(token))
	if v, ok := s.known.Get(key); ok {
		return v.user, v.ok, nil
	}
	asked := time.Now()
	v, err := s.ask(ctx, token)
	if err != nil {
		return authn.User{}, false, fmt.Errorf("webhook: %s: %w", s.cfg.URL, err)
	}
	until := asked.Add(rememberNo)
	if v.ok {
		until = asked.Add(s.cfg.TTL)
	}
	s.known.Put(key, v, until)
	return v.user, v.ok, nil
}

func (s *service) ask(ctx context.Context, token string) (verdict, error) {
	question, err := json.Marshal(&authenticationv1.TokenReview{
		TypeMeta: metav1.TypeMeta{APIVersion: authenticationv1.SchemeGroupVersion.String(), Kind: "TokenReview"},
		Spec:     authenticationv1.TokenReviewSpec{Token: token, Audiences: s.cfg.Audiences},
	})
	if err != nil {
		return verdict{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var answer authenticationv1.TokenReview
	if err := hook.Review(ctx, s.cfg.Client, s.cfg.URL, question, &answer); err != nil {
		return verdict{}, err
	}
	found := answer.Status
	if !found.Authenticated {
		return verdict{}, nil
	}
	if len(s.cfg.Audiences) > 0 && len(found.Audiences) > 0 && !slices.ContainsFunc(found.Audiences, func(a string) bool { return slices.Contains(s.cfg.Audiences, a) }) {
		return verdict{}, nil
	}
	if found.User.Username == "" {
		return verdict{}, errors.New("the service knows the token, and names no user")
	}
	u := authn.User{Name: found.User.Username, UID: found.User.UID, Groups: found.User.Groups, Extra: map[string][]string{}}
	for k, v := range found.User.Extra {
		u.Extra[k] = v
	}
	return verdict{user: authn.Authenticated(u), ok: true}, nil
}
