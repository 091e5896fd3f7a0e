package oidc_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/oidc"
)

// fakeProvider is a provider in a bubble, with an authenticator for it.
type fakeProvider struct {
	t        *testing.T
	reviewer authn.Reviewer
	keys     atomic.Pointer[[]any]
	down     atomic.Bool // it does not respond
	attempts atomic.Int32
}

func withProvider(t *testing.T, test func(*testing.T, *fakeProvider)) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeProvider{t: t}
		who, err := oidc.New(oidc.Config{
			Issuer: "https://login", Audiences: []string{"here"}, Algorithms: []string{"ES256"}, Client: &http.Client{Transport: p},
		})
		require.NoError(t, err)
		p.reviewer = who.(authn.Reviewer)
		test(t, p)
		time.Sleep(time.Minute) // for a refresh to end
	})
}

func (p *fakeProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/keys" {
		p.attempts.Add(1)
	}
	if p.down.Load() {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	data, err := json.Marshal(map[string]any{"issuer": "https://login", "jwks_uri": "https://login/keys", "keys": p.keys.Load()})
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(data))}, err
}

func (p *fakeProvider) publish(keys ...any) { p.keys.Store(&keys) }

func (p *fakeProvider) newKey() *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(p.t, err)
	return key
}

func (p *fakeProvider) accepts(key *ecdsa.PrivateKey, id string) bool {
	claims := map[string]any{"iss": "https://login", "aud": "here", "sub": "jane", "exp": time.Now().Add(time.Hour).Unix()}
	_, ok, _ := p.reviewer.Review(p.t.Context(), sign(p.t, jose.ES256, key, id, claims))
	return ok
}

func TestAnOutageDelaysNoKnownKey(t *testing.T) {
	withProvider(t, func(t *testing.T, p *fakeProvider) {
		key := p.newKey()
		p.publish(jose.JSONWebKey{Key: key.Public(), KeyID: "a"})
		require.True(t, p.accepts(key, "a"))
		p.down.Store(true)
		time.Sleep(2 * time.Hour)

		for _, withUnknownKey := range []bool{false, true} {
			for range 30 {
				if withUnknownKey {
					go p.accepts(key, "unknown")
					synctest.Wait()
				}
				begun := time.Now()
				require.True(t, p.accepts(key, "a"))
				require.Zero(t, time.Since(begun))
				time.Sleep(time.Second)
			}
		}
	})
}

func TestUnknownKeysDoNotFloodTheProvider(t *testing.T) {
	// An attempt takes no time or ten seconds, and a pause of ten seconds follows it.
	for down, want := range map[bool]int32{false: 6, true: 3} {
		withProvider(t, func(t *testing.T, p *fakeProvider) {
			p.down.Store(down)
			key := p.newKey()
			var requests sync.WaitGroup
			for range 60 {
				requests.Go(func() { p.accepts(key, rand.Text()) })
				time.Sleep(999 * time.Millisecond)
			}
			requests.Wait()
			require.Equal(t, want, p.attempts.Load(), "down: %t", down)
		})
	}
}

func TestAWithdrawnKeyExpires(t *testing.T) {
	for _, outage := range []bool{false, true} {
		withProvider(t, func(t *testing.T, p *fakeProvider) {
			key := p.newKey()
			p.publish(jose.JSONWebKey{Key: key.Public(), KeyID: "a"})
			require.True(t, p.accepts(key, "a"))
			p.publish()
			time.Sleep(61 * time.Minute)
			if outage {
				p.down.Store(true)
				require.True(t, p.accepts(key, "a"))
				time.Sleep(time.Minute)
				p.down.Store(false)
			}

			require.True(t, p.accepts(key, "a"), "it starts the refresh")
			synctest.Wait()
			require.False(t, p.accepts(key, "a"))
		})
	}
}

func TestKeyRotation(t *testing.T) {
	withProvider(t, func(t *testing.T, p *fakeProvider) {
		a, b, next := p.newKey(), p.newKey(), p.newKey()
		p.publish(
			map[string]string{"kty": "OKP", "crv": "X25519", "x": "hSDwCYkwp1R0i33ctD73Wg2_Og0mOBr066SpjqqbTmo"},
			map[string]string{"kty": "EC", "crv": "secp256k1", "x": "AA", "y": "AA"},
			jose.JSONWebKey{Key: a.Public(), KeyID: "a"},
			jose.JSONWebKey{Key: b.Public(), KeyID: "b"},
			jose.JSONWebKey{Key: next.Public(), KeyID: "c", Use: "enc"},
		)
		require.True(t, p.accepts(a, "a"), "keys of unknown types are skipped")
		require.True(t, p.accepts(b, ""), "without an ID, each key is tried")
		require.False(t, p.accepts(b, "a"))
		require.False(t, p.accepts(next, "c"), "it is no signing key")
		require.EqualValues(t, 1, p.attempts.Load())

		p.publish(jose.JSONWebKey{Key: next.Public(), KeyID: "a"})
		time.Sleep(20 * time.Second)
		require.True(t, p.accepts(next, "a"), "a new key under an old ID")
		synctest.Wait() // go-oidc replaces its cached keys just after it has returned them
		require.False(t, p.accepts(a, "a"))
	})
}

func TestAKeyWithANonstandardAlgorithm(t *testing.T) {
	withProvider(t, func(t *testing.T, p *fakeProvider) {
		key := p.newKey()
		p.publish(jose.JSONWebKey{Key: key.Public(), KeyID: "a", Algorithm: "ECDSA"})
		require.True(t, p.accepts(key, "a"))
	})
}
