package serviceaccount_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/serviceaccount"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// objects answers gets, by resource/namespace/name.
type objects struct {
	client.Client
	all map[string]kind.Instance
}

func (o objects) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	if obj, ok := o.all[req.Kind.Plural+"/"+req.Namespace+"/"+req.Name]; ok {
		return &client.Response{Object: obj}, nil
	}
	return nil, apierrors.NewNotFound(req.Kind.GroupResource(), req.Name)
}

func meta(namespace, name, uid string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name, UID: types.UID(uid)}
}

func bot() *corev1.ServiceAccount {
	return &corev1.ServiceAccount{ObjectMeta: meta("shop", "bot", "b1")}
}
func web() *corev1.Pod    { return &corev1.Pod{ObjectMeta: meta("shop", "web", "p1")} }
func n1() *corev1.Node    { return &corev1.Node{ObjectMeta: meta("", "n1", "n1")} }
func key() *corev1.Secret { return &corev1.Secret{ObjectMeta: meta("shop", "key", "s1")} }

func world() objects {
	return objects{all: map[string]kind.Instance{"serviceaccounts/shop/bot": bot(), "pods/shop/web": web(), "nodes//n1": n1(), "secrets/shop/key": key()}}
}

func ExampleTokens() {
	tokens, err := serviceaccount.New(serviceaccount.Config{}, world())
	if err != nil {
		fmt.Println(err)
		return
	}
	token, err := tokens.Sign(context.Background(), serviceaccount.Grant{Account: bot(), Pod: web(), Validity: time.Hour})
	r := httptest.NewRequest("GET", "/", nil)
	r.Header.Set("Authorization", "Bearer "+token)
	user, ok, _ := tokens.Authenticate(r)
	fmt.Println(err, ok, user.Name, user.Extra[authn.ExtraPodName])
	// Output: <nil> true system:serviceaccount:shop:bot [web]
}

// part is a part of a token with some members changed.
func part(t *testing.T, encoded string, change map[string]any) string {
	t.Helper()
	data, err := base64.RawURLEncoding.DecodeString(encoded)
	require.NoError(t, err)
	members := map[string]any{}
	require.NoError(t, json.Unmarshal(data, &members))
	for name, value := range change {
		members[name] = value
	}
	data, err = json.Marshal(members)
	require.NoError(t, err)
	return base64.RawURLEncoding.EncodeToString(data)
}

func TestAudienceClaimIsAnArray(t *testing.T) {
	tokens, err := serviceaccount.New(serviceaccount.Config{}, world())
	require.NoError(t, err)
	claim := func(token string, err error) string {
		require.NoError(t, err)
		data, err := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
		require.NoError(t, err)
		var claims map[string]json.RawMessage
		require.NoError(t, json.Unmarshal(data, &claims))
		return string(claims["aud"])
	}
	for want, audiences := range map[string][]string{`["https://kubernetes.default.svc"]`: nil, `["istio-ca"]`: {"istio-ca"}, `["a","b"]`: {"a", "b"}} {
		require.Equal(t, want, claim(tokens.Sign(t.Context(), serviceaccount.Grant{Account: bot(), Audiences: audiences, Validity: time.Hour})))
	}
	require.Empty(t, claim(tokens.Legacy(t.Context(), bot(), key())))
}

func TestBadTokens(t *testing.T) {
	own, err := serviceaccount.GenerateKey()
	require.NoError(t, err)
	strange, err := serviceaccount.GenerateKey()
	require.NoError(t, err)
	with := func(k serviceaccount.Key, issuer string) *serviceaccount.Tokens {
		tokens, err := serviceaccount.New(serviceaccount.Config{Issuer: issuer, Keys: func(context.Context) ([]serviceaccount.Key, error) {
			return []serviceaccount.Key{k}, nil
		}}, world())
		require.NoError(t, err)
		return tokens
	}
	sign := func(k serviceaccount.Key, g serviceaccount.Grant) string {
		token, err := with(k, "").Sign(t.Context(), g)
		require.NoError(t, err)
		return token
	}
	hour := serviceaccount.Grant{Account: bot(), Validity: time.Hour}
	good := strings.Split(sign(own, hour), ".")
	public, err := own.PEM()
	require.NoError(t, err)
	hs256 := part(t, good[0], map[string]any{"alg": "HS256"}) + "." + good[1]
	mac := hmac.New(sha256.New, public)
	mac.Write([]byte(hs256))
	foreign, err := with(own, "https://elsewhere.example").Sign(t.Context(), hour)
	require.NoError(t, err)
	gone := metav1.NewTime(time.Now().Add(-2 * time.Minute))
	going := metav1.NewTime(time.Now().Add(30 * time.Second))
	forPod, forSecret, forNode := hour, hour, hour
	forPod.Pod, forSecret.Secret, forNode.Node = web(), key(), n1()

	for name, tt := range map[string]struct {
		token string
		world map[string]kind.Instance // what is different now; nil is gone
		want  string                   // the error; empty: good, "-": not ours
	}{
		"good":                   {token: strings.Join(good, ".")},
		"good, for a pod":        {token: sign(own, forPod)},
		"good, for a Secret":     {token: sign(own, forSecret)},
		"good, for a node":       {token: sign(own, forNode)},
		"no token of this kind":  {token: "s3cret", want: "-"},
		"another issuer":         {token: foreign, want: "-"},
		"oversized":              {token: good[0] + "." + good[1] + "." + strings.Repeat("A", 40<<10), want: "-"},
		"another key":            {token: sign(strange, hour), want: "no keys found"},
		"another key, our name":  {token: part(t, good[0], nil) + "." + good[1] + "." + strings.Split(sign(strange, hour), ".")[2], want: "error in cryptographic primitive"},
		"no signature":           {token: good[0] + "." + good[1] + ".", want: "error in cryptographic primitive"},
		"other claims":           {token: good[0] + "." + part(t, good[1], map[string]any{"sub": "system:serviceaccount:kube-system:admin"}) + "." + good[2], want: "error in cryptographic primitive"},
		"algorithm none":         {token: part(t, good[0], map[string]any{"alg": "none"}) + "." + good[1] + ".", want: `unexpected signature algorithm "none"`},
		"HS256 with public key":  {token: hs256 + "." + base64.RawURLEncoding.EncodeToString(mac.Sum(nil)), want: `unexpected signature algorithm "HS256"`},
		"RS256 for an ECDSA key": {token: part(t, good[0], map[string]any{"alg": "RS256"}) + "." + good[1] + "." + good[2], want: "no keys found"},
		"account gone":           {token: strings.Join(good, "."), world: map[string]kind.Instance{"serviceaccounts/shop/bot": nil}, want: `serviceaccounts "bot" not found`},
		"another account of that name": {token: strings.Join(good, "."), world: map[string]kind.Instance{"serviceaccounts/shop/bot": &corev1.ServiceAccount{ObjectMeta: meta("shop", "bot", "b2")}},
			want: "service account UID (b2) does not match claim (b1)"},
		"account deleted": {token: strings.Join(good, "."), world: map[string]kind.Instance{"serviceaccounts/shop/bot": &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{
			Namespace: "shop", Name: "bot", UID: "b1", DeletionTimestamp: &gone}}}, want: "service account shop/bot has been deleted"},
		"pod gone":            {token: sign(own, forPod), world: map[string]kind.Instance{"pods/shop/web": nil}, want: "has been invalidated"},
		"another pod":         {token: sign(own, forPod), world: map[string]kind.Instance{"pods/shop/web": &corev1.Pod{ObjectMeta: meta("shop", "web", "p2")}}, want: "pod UID (p2) does not match service account pod ref claim (p1)"},
		"pod still has grace": {token: sign(own, forPod), world: map[string]kind.Instance{"pods/shop/web": &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "p1", DeletionTimestamp: &going}}}},
		"pod past its grace":  {token: sign(own, forPod), world: map[string]kind.Instance{"pods/shop/web": &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "p1", DeletionTimestamp: &gone}}}, want: "has been invalidated"},
		"Secret gone":         {token: sign(own, forSecret), world: map[string]kind.Instance{"secrets/shop/key": nil}, want: "has been invalidated"},
		"node gone":           {token: sign(own, forNode), world: map[string]kind.Instance{"nodes//n1": nil}, want: "has been invalidated"},
	} {
		now := world()
		tokens, err := serviceaccount.New(serviceaccount.Config{Keys: func(context.Context) ([]serviceaccount.Key, error) { return []serviceaccount.Key{own}, nil }}, now)
		require.NoError(t, err)
		for k, obj := range tt.world {
			if now.all[k] = obj; obj == nil {
				delete(now.all, k)
			}
		}
		r := httptest.NewRequest("GET", "/", nil)
		r.Header.Set("Authorization", "Bearer "+tt.token)
		for range 2 { // the second time it is remembered
			u, ok, err := tokens.Authenticate(r)
			require.Equal(t, tt.want == "", ok, "%s: %v", name, err)
			switch tt.want {
			case "":
				require.NoError(t, err, name)
				require.Equal(t, "system:serviceaccount:shop:bot", u.Name)
				require.Equal(t, []string{"system:serviceaccounts", "system:serviceaccounts:shop", "system:authenticated"}, u.Groups)
			case "-":
				require.NoError(t, err, name)
			default:
				require.ErrorContains(t, err, tt.want, name)
				require.ErrorIs(t, err, authn.ErrInvalid, name)
			}
		}
	}
}

func TestTokensEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tokens, err := serviceaccount.New(serviceaccount.Config{}, world())
		require.NoError(t, err)
		token, err := tokens.Sign(t.Context(), serviceaccount.Grant{Account: bot(), Validity: time.Hour})
		require.NoError(t, err)
		for _, tt := range []struct {
			wait time.Duration
			good bool
		}{{0, true}, {time.Hour, true}, {time.Minute, true}, {2 * time.Second, false}} { // clocks may differ by a minute
			time.Sleep(tt.wait)
			_, ok, err := tokens.Review(t.Context(), token)
			require.Equal(t, tt.good, ok)
			if !tt.good {
				require.ErrorContains(t, err, "service account token has expired")
			}
		}
	})
}

func TestAudiences(t *testing.T) {
	tokens, err := serviceaccount.New(serviceaccount.Config{Audiences: []string{"api", "kube"}}, world())
	require.NoError(t, err)
	for _, tt := range []struct {
		audiences, told []string
		good            bool
	}{
		{nil, []string{"api", "kube"}, true},
		{[]string{"vault", "kube"}, []string{"vault", "kube"}, true},
		{[]string{"vault"}, []string{"vault"}, false},
		{[]string{}, []string{"api", "kube"}, true},
	} {
		token, err := tokens.Sign(t.Context(), serviceaccount.Grant{Account: bot(), Audiences: tt.audiences, Validity: time.Hour})
		require.NoError(t, err)
		id, ok, err := tokens.Review(t.Context(), token)
		require.NoError(t, err)
		require.True(t, ok)
		require.ElementsMatch(t, tt.told, id.Audiences)
		r := httptest.NewRequest("GET", "/", nil)
		r.Header.Set("Authorization", "Bearer "+token)
		_, ok, err = tokens.Authenticate(r)
		require.Equal(t, tt.good, ok, "%v", tt.audiences)
		require.Equal(t, tt.good, err == nil)
	}
}

// TestKeysChange has a key replaced, and later taken away, while tokens that it signed are in use.
func TestKeysChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, err := serviceaccount.GenerateKey()
		require.NoError(t, err)
		rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
		require.NoError(t, err)
		next, err := serviceaccount.NewKey(rsaKey)
		require.NoError(t, err)
		keys := []serviceaccount.Key{old}
		tokens, err := serviceaccount.New(serviceaccount.Config{Keys: func(context.Context) ([]serviceaccount.Key, error) { return keys, nil }}, world())
		require.NoError(t, err)
		sign := func() string {
			token, err := tokens.Sign(t.Context(), serviceaccount.Grant{Account: bot(), Validity: time.Hour})
			require.NoError(t, err)
			return token
		}
		good := func(token string) bool {
			_, ok, _ := tokens.Review(t.Context(), token)
			return ok
		}
		first := sign()
		require.True(t, good(first))
		keys = []serviceaccount.Key{next, old}
		second := sign()
		require.True(t, good(first))
		require.True(t, good(second))
		keys = []serviceaccount.Key{next}
		time.Sleep(11 * time.Second)
		require.False(t, good(first))
		require.True(t, good(second))

		set, err := tokens.KeySet(t.Context())
		require.NoError(t, err)
		require.Contains(t, string(set), next.ID())
		require.NotContains(t, string(set), `"d"`, "the private half stays here")
	})
}

func TestLegacyToken(t *testing.T) {
	now := world()
	tokens, err := serviceaccount.New(serviceaccount.Config{}, now)
	require.NoError(t, err)
	token, err := tokens.Legacy(t.Context(), bot(), key())
	require.NoError(t, err)
	_, ok, err := tokens.Review(t.Context(), token)
	require.False(t, ok, "the Secret does not hold it")
	require.Error(t, err)
	holding := key()
	holding.Data = map[string][]byte{corev1.ServiceAccountTokenKey: []byte(token)}
	now.all["secrets/shop/key"] = holding
	id, ok, err := tokens.Review(t.Context(), token)
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, "system:serviceaccount:shop:bot", id.User.Name)
	require.Nil(t, id.Audiences, "it is for the API server alone")
	delete(now.all, "secrets/shop/key")
	_, ok, _ = tokens.Review(t.Context(), token)
	require.False(t, ok)
}

func TestKeys(t *testing.T) {
	p224, err := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	require.NoError(t, err)
	_, err = serviceaccount.NewKey(p224)
	require.ErrorContains(t, err, "P-224")
	_, err = serviceaccount.NewKey([]byte("secret"))
	require.ErrorContains(t, err, "want an ECDSA or RSA key")
	_, err = serviceaccount.ParseKeys([]byte("nothing"))
	require.ErrorContains(t, err, "no keys")

	made, err := serviceaccount.GenerateKey()
	require.NoError(t, err)
	data, err := made.PEM()
	require.NoError(t, err)
	read, err := serviceaccount.ParseKeys(append(data, data...))
	require.NoError(t, err)
	require.Len(t, read, 2)
	require.Equal(t, made.ID(), read[1].ID())
}

func TestConfig(t *testing.T) {
	for name, cfg := range map[string]serviceaccount.Config{
		"Config.Issuer":    {Issuer: "http://plain.example"},
		"Config.Audiences": {Audiences: []string{""}},
	} {
		_, err := serviceaccount.New(cfg, world())
		require.ErrorContains(t, err, name)
	}
	_, err := serviceaccount.New(serviceaccount.Config{}, nil)
	require.Error(t, err)
}
