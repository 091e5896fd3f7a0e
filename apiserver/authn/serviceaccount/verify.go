package serviceaccount

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	maxToken    = 32 << 10         // bytes; what is longer is not looked into
	maxVerified = 4096             // tokens that are remembered
	remember    = 10 * time.Second // for how long the signature of a token counts as verified
)

// Authenticate implements authn.Authenticator: the token must be for the API server.
func (t *Tokens) Authenticate(r *http.Request) (authn.User, bool, error) {
	token, ok := authn.BearerToken(r)
	if !ok {
		return authn.User{}, false, nil
	}
	id, ok, err := t.Review(r.Context(), token)
	if !ok || err != nil {
		return authn.User{}, false, err
	}
	if id.Audiences != nil && !slices.ContainsFunc(t.cfg.Audiences, func(a string) bool { return slices.Contains(id.Audiences, a) }) {
		return authn.User{}, false, fmt.Errorf("%w: token audiences %q is invalid for the target audiences %q", authn.ErrInvalid, id.Audiences, t.cfg.Audiences)
	}
	return id.User, true, nil
}

// Review implements authn.Reviewer. A token of another issuer is not this one's to judge.
func (t *Tokens) Review(ctx context.Context, token string) (authn.Identity, bool, error) {
	if !t.ours(token) {
		return authn.Identity{}, false, nil
	}
	c, err := t.read(ctx, token)
	if err != nil {
		return authn.Identity{}, false, fmt.Errorf("%w: %w", authn.ErrInvalid, err)
	}
	var account *corev1.ServiceAccount
	if c.Issuer == legacyIssuer {
		account, err = t.checkLegacy(ctx, c, token)
	} else {
		account, err = t.check(ctx, c, time.Now())
	}
	if err != nil {
		return authn.Identity{}, false, fmt.Errorf("%w: %w", authn.ErrInvalid, err)
	}
	return authn.Identity{User: c.user(account), Audiences: c.Audience}, true, nil
}

// ours looks, before anything costly, whether a token claims to be from here.
func (t *Tokens) ours(token string) bool {
	if len(token) > maxToken {
		return false
	}
	issuer, ok := authn.ClaimedIssuer(token)
	return ok && t.issued(issuer)
}

func (t *Tokens) issued(issuer string) bool {
	return issuer == t.cfg.Issuer || issuer == legacyIssuer || slices.Contains(t.cfg.FormerIssuers, issuer)
}

// read verifies a token's signature, or remembers that it did. What the token refers to is looked up each time.
func (t *Tokens) read(ctx context.Context, token string) (*content, error) {
	key, now := sha256.Sum256([]byte(token)), time.Now()
	if c, ok := t.verified.Get(key); ok {
		return c, nil
	}
	parsed, err := jwt.ParseSigned(token, algorithms())
	if err != nil {
		return nil, err
	}
	keys, err := t.cfg.Keys(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the keys: %w", err)
	}
	header := parsed.Headers[0]
	for _, k := range keys {
		if header.KeyID != "" && header.KeyID != k.id || header.Algorithm != string(k.algorithm) {
			continue
		}
		c := &content{}
		if err := parsed.Claims(k.public, c); err != nil {
			return nil, err
		}
		if !t.issued(c.Issuer) { // which was read with less care before
			return nil, fmt.Errorf("token issuer %q is invalid", c.Issuer)
		}
		t.verified.Put(key, c, now.Add(remember))
		return c, nil
	}
	return nil, errors.New("invalid signature, no keys found")
}

// check says whether a token is good now: in time, and with everything that it refers to still there. The words are
// kube-apiserver's.
func (t *Tokens) check(ctx context.Context, c *content, now time.Time) (*corev1.ServiceAccount, error) {
	if c.Expiry == nil {
		return nil, errors.New("service account token has no end")
	}
	switch err := c.Validate(jwt.Expected{Time: now}); {
	case errors.Is(err, jwt.ErrExpired):
		return nil, errors.New("service account token has expired")
	case errors.Is(err, jwt.ErrNotValidYet):
		return nil, errors.New("service account token is not valid yet")
	case errors.Is(err, jwt.ErrIssuedInTheFuture):
		return nil, errors.New("service account token is issued in the future")
	case err != nil:
		return nil, err
	}
	b := c.Kubernetes
	account, err := lookUp(ctx, t.client, kind.ServiceAccount, b.Namespace, b.Account, now)
	if err != nil {
		return nil, err
	}
	switch {
	case b.Secret != nil:
		_, err = lookUp(ctx, t.client, kind.Secret, b.Namespace, *b.Secret, now)
	case b.Pod != nil:
		_, err = lookUp(ctx, t.client, kind.Pod, b.Namespace, *b.Pod, now)
	case b.Node != nil:
		_, err = lookUp(ctx, t.client, kind.Node, metav1.NamespaceNone, *b.Node, now)
	}
	if err != nil {
		return nil, err
	}
	return account, nil
}

// lookUp finds what a token refers to. A cache may not know yet what the token was just made for: then the newest state counts.
func lookUp[T kind.Instance](ctx context.Context, c client.Client, k kind.Type[T], namespace string, r ref, now time.Time) (T, error) {
	objects := client.For(c, k)
	obj, err := objects.Get(ctx, namespace, r.Name, cached)
	if err != nil || string(obj.GetUID()) != r.UID {
		obj, err = objects.Get(ctx, namespace, r.Name)
	}
	account, what := k.Kind().Is(kind.ServiceAccount.Kind()), strings.ToLower(k.Kind().Name)
	switch {
	case apierrors.IsNotFound(err) && !account:
		return obj, errInvalidated
	case err != nil:
		return obj, err
	case string(obj.GetUID()) != r.UID && account:
		return obj, fmt.Errorf("service account UID (%s) does not match claim (%s)", obj.GetUID(), r.UID)
	case string(obj.GetUID()) != r.UID:
		return obj, fmt.Errorf("%s UID (%s) does not match service account %s ref claim (%s)", what, obj.GetUID(), what, r.UID)
	case obj.GetDeletionTimestamp() == nil || !obj.GetDeletionTimestamp().Time.Before(now.Add(-jwt.DefaultLeeway)):
		return obj, nil
	case account:
		return obj, fmt.Errorf("service account %s/%s has been deleted", namespace, r.Name)
	}
	return obj, errInvalidated
}

// errInvalidated is what is said of a token whose pod, Secret or node is gone.
var errInvalidated = errors.New("service account token has been invalidated")

// cached accepts any version of an object.
func cached(r *client.Request) { r.List.ResourceVersion = "0" }

// checkLegacy says whether a token without an end is good: whether the Secret that it was made for still holds it.
func (t *Tokens) checkLegacy(ctx context.Context, c *content, token string) (*corev1.ServiceAccount, error) {
	l := c.legacy
	if l.Namespace == "" || l.SecretName == "" || l.Account == "" || l.AccountUID == "" || c.Subject != authn.ServiceAccount(l.Namespace, l.Account) {
		return nil, errors.New("sub claim is invalid")
	}
	holds := func(opts ...client.Option) bool {
		secret, err := client.For(t.client, kind.Secret).Get(ctx, l.Namespace, l.SecretName, opts...)
		return err == nil && secret.DeletionTimestamp == nil && subtle.ConstantTimeCompare(secret.Data[corev1.ServiceAccountTokenKey], []byte(token)) == 1
	}
	if !holds(cached) && !holds() {
		return nil, errInvalidated
	}
	return lookUp(ctx, t.client, kind.ServiceAccount, l.Namespace, ref{l.Account, l.AccountUID}, time.Now())
}
