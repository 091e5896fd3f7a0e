package oidc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	keysAge     = time.Hour        // after which keys are read again
	keysPause   = 10 * time.Second // between two readings because of a key that is not known
	keysTimeout = 10 * time.Second
	maxDocument = 1 << 20 // bytes
)

// keys are a provider's, as last read.
type keys struct {
	issuer    string
	discovery string // the URL of the discovery document
	client    *http.Client
	state     chan keyState // holds the one state; whoever has it may reload the keys, those with an unknown key wait
	known     atomic.Pointer[keyState]
}

type keyState struct {
	set   jose.JSONWebKeySet
	tried time.Time // the last attempt
	read  time.Time // the last that succeeded
	err   error     // of the last attempt
}

func newKeys(issuer string, c *http.Client) *keys {
	if c == nil {
		c = &http.Client{Timeout: keysTimeout, CheckRedirect: func(r *http.Request, via []*http.Request) error {
			if r.URL.Scheme != "https" || len(via) > 5 {
				return errors.New("a redirect away from https, or one of too many")
			}
			return nil
		}}
	}
	k := &keys{issuer: issuer, discovery: strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration", client: c, state: make(chan keyState, 1)}
	k.known.Store(&keyState{})
	k.state <- keyState{}
	return k
}

// verify calls check with the keys of an ID, or with all for a token that names none, until one passes. If none does, it reads the keys
// again, since a provider may reuse an ID. A known key passes at once, even while another caller waits for the provider.
func (k *keys) verify(ctx context.Context, id string, check func(key any) error) error {
	last := k.known.Load()
	failure := last.try(id, check)
	if failure == nil && time.Since(last.read) <= keysAge {
		return nil
	}
	var s keyState
	select {
	case s = <-k.state:
	default:
		if failure == nil {
			return nil // old, and being read anew
		}
		select {
		case s = <-k.state:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	defer func() {
		k.known.Store(&s)
		k.state <- s
	}()
	if !s.read.Equal(last.read) {
		failure = s.try(id, check)
	}
	now := time.Now()
	if stale := now.Sub(s.read) > keysAge; (stale || failure != nil) && now.Sub(s.tried) > keysPause {
		// What was asked for in vain is not asked for again by the next token: the answer is for all of them.
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), keysTimeout)
		set, err := k.fetch(bounded)
		cancel()
		if s.tried, s.err = now, err; err == nil {
			s.set, s.read = *set, now
			failure = s.try(id, check)
		}
	}
	if failure != nil && s.err != nil {
		return fmt.Errorf("%w; the provider's keys: %w", failure, s.err)
	}
	return failure
}

// try returns nil if a signing key with the ID passes the check.
func (s *keyState) try(id string, check func(key any) error) error {
	var err error
	for _, key := range s.set.Keys {
		if id != "" && key.KeyID != id || key.Use != "" && key.Use != "sig" {
			continue
		}
		if err = check(key.Key); err == nil {
			return nil
		}
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("failed to verify signature: the provider has no key %q", id)
}

// fetch reads the discovery document and the keys that it names.
func (k *keys) fetch(ctx context.Context) (*jose.JSONWebKeySet, error) {
	var about struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if err := k.get(ctx, k.discovery, &about); err != nil {
		return nil, err
	}
	if about.Issuer != k.issuer {
		return nil, fmt.Errorf("the document of %s is that of %q", k.issuer, about.Issuer)
	}
	if !strings.HasPrefix(about.Keys, "https://") {
		return nil, fmt.Errorf("jwks_uri is %q, want an https URL", about.Keys)
	}
	var document struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := k.get(ctx, about.Keys, &document); err != nil {
		return nil, err
	}
	var set jose.JSONWebKeySet
	var skipped error
	for _, text := range document.Keys {
		var key jose.JSONWebKey
		if err := key.UnmarshalJSON(text); err != nil { // RFC 7517, section 5: keys that are not understood are ignored
			skipped = err
			continue
		}
		set.Keys = append(set.Keys, key)
	}
	if len(set.Keys) == 0 && skipped != nil {
		return nil, fmt.Errorf("%s has no usable key: %w", about.Keys, skipped)
	}
	return &set, nil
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
