package oidc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

const (
	keysAge     = time.Hour        // after which the keys are read again
	keysPause   = 10 * time.Second // from the end of one attempt to read them to the start of the next
	keysTimeout = 10 * time.Second
	maxDocument = 1 << 20 // bytes
)

// keys is go-oidc's key set with two additions. That set reads the keys for every token that fails, so its HTTP client pauses. It never
// reads them otherwise, so a key that the provider has withdrawn would stay valid.
type keys struct {
	issuer    string
	discovery string // the URL of the discovery document
	client    *http.Client
	remote    *gooidc.RemoteKeySet

	last       atomic.Pointer[attempt]
	refreshing atomic.Bool
}

// attempt is the result of reading the keys.
type attempt struct {
	ended time.Time
	set   []byte // a JWK Set
	err   error
}

func newKeys(issuer, discovery string, c *http.Client) *keys {
	if c == nil {
		c = &http.Client{CheckRedirect: func(r *http.Request, via []*http.Request) error {
			if r.URL.Scheme != "https" || len(via) > 5 {
				return errors.New("a redirect away from https, or one of too many")
			}
			return nil
		}}
	}
	k := &keys{issuer: issuer, discovery: discovery, client: c}
	k.last.Store(&attempt{})
	k.remote = gooidc.NewRemoteKeySet(gooidc.ClientContext(context.Background(), &http.Client{Transport: k}), discovery)
	return k
}

// VerifySignature implements gooidc.KeySet.
func (k *keys) VerifySignature(ctx context.Context, token string) ([]byte, error) {
	payload, err := k.remote.VerifySignature(ctx, token)
	if err != nil {
		return nil, err
	}

	last := k.last.Load()
	age := time.Since(last.ended)
	due := age > keysAge || (last.err != nil && age > keysPause)
	if due && k.refreshing.CompareAndSwap(false, true) {
		go func() { // it ends within keysTimeout
			defer k.refreshing.Store(false)
			// Only a token that fails makes the set read its keys, so it gets this one without its signature.
			_, _ = k.remote.VerifySignature(context.Background(), token[:strings.LastIndexByte(token, '.')+1])
		}()
	}
	return payload, nil
}

// RoundTrip serves the requests of the key set, which sends one at a time. During the pause it repeats the last result: an error would
// reject a valid token that has just missed the new keys.
func (k *keys) RoundTrip(r *http.Request) (*http.Response, error) {
	last := k.last.Load()
	if time.Since(last.ended) > keysPause {
		ctx, cancel := context.WithTimeout(context.Background(), keysTimeout)
		defer cancel()
		set, err := k.fetch(ctx)
		last = &attempt{ended: time.Now(), set: set, err: err}
		k.last.Store(last)
	}
	if last.err != nil {
		return nil, fmt.Errorf("the provider's keys: %w", last.err)
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(last.set)), Request: r}, nil
}

// fetch reads the discovery document, and returns the signing keys that it names.
func (k *keys) fetch(ctx context.Context) ([]byte, error) {
	var about gooidc.ProviderConfig
	if err := k.get(ctx, k.discovery, &about); err != nil {
		return nil, err
	}
	if about.IssuerURL != k.issuer {
		return nil, fmt.Errorf("the document of %s is that of %q", k.issuer, about.IssuerURL)
	}
	if !strings.HasPrefix(about.JWKSURL, "https://") {
		return nil, fmt.Errorf("jwks_uri is %q, want an https URL", about.JWKSURL)
	}

	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := k.get(ctx, about.JWKSURL, &set); err != nil {
		return nil, err
	}
	// RFC 7517, section 5: keys that are not understood are ignored. go-oidc rejects the whole set for some, and does not check their use.
	var usable jose.JSONWebKeySet
	var skipped error
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		if err := key.UnmarshalJSON(text); err != nil {
			skipped = cmp.Or(skipped, err)
		} else if key.Use == "" || key.Use == "sig" {
			key.Algorithm = "" // go-oidc drops a key that is labeled "RSA", as some providers' are
			usable.Keys = append(usable.Keys, key)
		}
	}
	if len(usable.Keys) == 0 && skipped != nil {
		return nil, fmt.Errorf("%s has no usable key: %w", about.JWKSURL, skipped)
	}
	return json.Marshal(usable)
}

func (k *keys) get(ctx context.Context, url string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := k.client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxDocument))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, into); err != nil {
		return fmt.Errorf("GET %s: %w", url, err)
	}
	return nil
}
