package oidc

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/stretchr/testify/require"
)

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestStrangersDelayNobody has somebody make the provider be asked, which does not answer, for a key that nobody knows.
func TestStrangersDelayNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(t, err)
		hangs := false
		answer := func(v any) (*http.Response, error) {
			data, err := json.Marshal(v)
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(data))}, err
		}
		k := newKeys("https://login", &http.Client{Transport: roundTrip(func(r *http.Request) (*http.Response, error) {
			if hangs {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			if strings.HasSuffix(r.URL.Path, "/keys") {
				return answer(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "one"}}})
			}
			return answer(map[string]string{"issuer": "https://login", "jwks_uri": "https://login/keys"})
		})})
		err = k.verify(t.Context(), "one", func(any) error { return nil })
		require.NoError(t, err)
		for _, later := range []time.Duration{time.Minute, 2 * keysAge} { // also when the known key is to be read anew
			time.Sleep(later)
			hangs = true
			strange := make(chan error)
			go func() {
				err := k.verify(t.Context(), "strange", func(any) error { return nil })
				strange <- err
			}()
			synctest.Wait()
			begun := time.Now()
			err = k.verify(t.Context(), "one", func(any) error { return nil })
			require.NoError(t, err)
			require.Zero(t, time.Since(begun))
			require.Error(t, <-strange)
			hangs = false
		}
	})
}

func TestKeyRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pairs [3]*ecdsa.PrivateKey
		for i := range pairs {
			var err error
			pairs[i], err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
			require.NoError(t, err)
		}
		exchange := map[string]string{"kty": "OKP", "crv": "X25519", "x": "hSDwCYkwp1R0i33ctD73Wg2_Og0mOBr066SpjqqbTmo"}
		served := []any{exchange, jose.JSONWebKey{Key: pairs[0].Public(), KeyID: "a"}, jose.JSONWebKey{Key: pairs[1].Public(), KeyID: "b"}}
		reads := 0
		k := newKeys("https://login", &http.Client{Transport: roundTrip(func(r *http.Request) (*http.Response, error) {
			if r.URL.Path == "/keys" {
				reads++
			}
			data, err := json.Marshal(map[string]any{"issuer": "https://login", "jwks_uri": "https://login/keys", "keys": served})
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(data))}, err
		})})
		verify := func(id string, signer int) error {
			return k.verify(t.Context(), id, func(key any) error {
				if !pairs[signer].PublicKey.Equal(key) {
					return errors.New("wrong key")
				}
				return nil
			})
		}
		require.NoError(t, verify("a", 0), "a key of an unknown type is skipped")
		require.NoError(t, verify("", 1), "without an ID, each key is tried")
		require.Error(t, verify("a", 1))
		require.Error(t, verify("", 2))
		require.Equal(t, 1, reads, "wrong signatures do not each cause a request")

		served[1] = jose.JSONWebKey{Key: pairs[2].Public(), KeyID: "a"}
		time.Sleep(2 * keysPause)
		require.NoError(t, verify("a", 2), "a new key under an old ID")
		require.Error(t, verify("a", 0))
	})
}
