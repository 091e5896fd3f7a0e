package hook_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// post calls a webhook behind a Service that h serves in memory. It fails the test if any other address is dialed.
func post(ctx context.Context, t *testing.T, h http.HandlerFunc) (string, error) {
	const endpoint = "endpoint.test:9443"
	ca, err := pki.NewCA("hooks", time.Hour)
	require.NoError(t, err)
	pair, err := ca.Issue(pki.Request{Hosts: []string{"a.hooks.svc", "b.hooks.svc"}})
	require.NoError(t, err)
	certificate, err := pair.TLS()
	require.NoError(t, err)
	l, server := memnet.Listen("hooks"), &http.Server{Handler: h}
	go func() {
		_ = server.Serve(tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{certificate}}))
	}()
	defer func() { _ = server.Close() }()
	calls := hook.New(hook.Config{
		Resolve: func(context.Context, string, string, int32) (string, error) { return endpoint, nil },
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			assert.Equal(t, endpoint, address)
			return l.DialContext(ctx, network, address)
		},
	})
	defer calls.Close()
	body, err := calls.Post(ctx, hook.Target{Service: &hook.Service{Namespace: "hooks", Name: "a"}, CA: ca.CertPEM()}, []byte("review"), 100)
	return string(body), err
}

func TestRedirectsStayOnTheServer(t *testing.T) {
	const elsewhere = "only redirects within https://a.hooks.svc:443 are followed"
	for location, failure := range map[string]string{
		"/moved":                                "",
		"https://A.hooks.svc/moved":             "",
		"https://user:secret@a.hooks.svc/moved": "",
		"https://b.hooks.svc/moved":             elsewhere,
		"//sub.a.hooks.svc/moved":               elsewhere,
		"https://a.hooks.svc@b.hooks.svc/moved": elsewhere,
		"https://a.hooks.svc:444/moved":         elsewhere,
		"http://a.hooks.svc:443/moved":          elsewhere,
		"/":                                     "stopped after 10 redirects",
	} {
		synctest.Test(t, func(t *testing.T) {
			got, err := post(t.Context(), t, func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if r.URL.Path == "/" {
					http.Redirect(w, r, location, http.StatusTemporaryRedirect)
					return
				}
				assert.Empty(t, failure, "%s was followed", location)
				_, _ = fmt.Fprintf(w, "%s %s %q", r.Host, body, r.Header.Get("Authorization"))
			})
			if failure != "" {
				require.ErrorContains(t, err, failure, location)
				return
			}
			require.NoError(t, err, location)
			require.Equal(t, `a.hooks.svc:443 review ""`, got, location)
		})
	}
}

func TestRetryAfter(t *testing.T) {
	for _, c := range []struct {
		code, times int
		retryAfter  string
		calls       int32
		failure     string
	}{
		{429, 1, "1", 2, ""},
		{503, 10, "0", 11, ""},
		{503, 11, "0", 11, "unable to handle the request"},
		{429, 9, "2", 3, "context deadline exceeded"},
		{429, 1, "", 1, "too many requests"},
		{429, 1, "Sat, 01 Jan 2000 00:00:01 GMT", 1, "too many requests"},
		{400, 1, "1", 1, "rejected our request"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			var calls atomic.Int32
			got, err := post(ctx, t, func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if int(calls.Add(1)) <= c.times {
					w.Header().Set("Retry-After", c.retryAfter)
					w.WriteHeader(c.code)
				}
				_, _ = w.Write(body)
			})
			require.Equal(t, c.calls, calls.Load(), "%+v", c)
			if c.failure != "" {
				require.ErrorContains(t, err, c.failure)
				return
			}
			require.NoError(t, err)
			require.Equal(t, "review", got)
		})
	}
}

func TestReviewResponsesAreCaseSensitive(t *testing.T) {
	cases := map[string]bool{`{"allowed": true}`: true, `{"Allowed": true}`: false, "allowed: true": true, "Allowed: true": false}
	for body, want := range cases {
		c := &http.Client{Transport: service(func() (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
		})}
		var got struct {
			Allowed bool `json:"allowed"`
		}
		require.NoError(t, hook.Review(t.Context(), c, "https://review.test", nil, &got))
		require.Equal(t, want, got.Allowed, body)
	}
}
