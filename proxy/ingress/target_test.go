package ingress_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/forwarding/forwardingtest"
	"github.com/keelson-dev/keelson/proxy/ingress"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// startShop routes every path of shop.example to handler, and returns the address of the ingress.
func startShop(t *testing.T, handler http.HandlerFunc, cfg ingress.Config) string {
	c := proxytest.NewCluster()
	web(t, c, "shop", handler)
	proxytest.Set(c, kind.Ingress, object("web", 1, classless, [4]string{"shop.example", "Prefix", "/", "shop"}))
	s, _ := start(t, c, cfg)
	addr, _, err := s.Addrs(t.Context())
	require.NoError(t, err)
	return addr.String()
}

// serveShop is like startShop, but returns a function that sends a request.
func serveShop(t *testing.T, handler http.HandlerFunc) func(*testing.T, forwardingtest.Request) string {
	addr := startShop(t, handler, ingress.Config{})
	return func(t *testing.T, r forwardingtest.Request) string {
		conn, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		return r.Send(t, conn)
	}
}

func TestTheRuleAndTheEndpointSeeTheSameTarget(t *testing.T) {
	send := serveShop(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Host, " ", r.RequestURI, r.Header.Get("Authorization"))
	})
	for _, c := range forwardingtest.Cases("shop.example") {
		t.Run(c.String(), func(t *testing.T) {
			status, body, _ := strings.Cut(send(t, c.Request), " ")
			require.Equal(t, c.Status, status, body)
			if c.Forwarded == "" {
				require.Contains(t, body, "ingress: ")
			} else {
				require.Equal(t, "shop.example "+c.Forwarded, body)
			}
		})
	}
}

func TestOtherSpellingsOfForwardedHeadersAreRemoved(t *testing.T) {
	send := serveShop(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header) })
	header := []string{
		"X_Forwarded_For: forged", "X.Forwarded.Proto: forged", "X~Real~IP: forged", "X-Forwarded_Port: forged", "Trace_id: 7",
		"Trace-Id: 8", "Trace.id: 9",
	}
	for _, http2 := range []bool{false, true} {
		got := send(t, forwardingtest.Request{HTTP2: http2, Host: "shop.example", Target: "/", Header: header})
		require.Contains(t, got, "Trace-Id:[8] Trace.id:[9] Trace_id:[7]")
		require.NotContains(t, got, "forged")
	}
}

func TestAnUpgradeToHTTP2IsIgnored(t *testing.T) {
	send := serveShop(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header["Upgrade"], r.Header["Connection"])
	})
	for protocols, want := range map[string]string{"h2c": "200 [] []", "echo, H2C": "200 [] []", "echo": "200 [echo] [Upgrade]"} {
		header := []string{"Connection: Upgrade", "Upgrade: " + protocols, "HTTP2-Settings: AAMAAABk"}
		require.Equal(t, want, send(t, forwardingtest.Request{Host: "shop.example", Target: "/", Header: header}))
	}
}

func TestTheForwardedHostAndPortAreNoLists(t *testing.T) {
	send := serveShop(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header["X-Forwarded-Host"], r.Header["X-Forwarded-Port"])
	})
	require.Equal(t, "200 [shop.example:81] [81]", send(t, forwardingtest.Request{Host: "shop.example:81", Target: "/"}))
	require.Equal(t, "200 [shop.example:81%2Cadmin] [80]", send(t, forwardingtest.Request{Host: "shop.example:81,admin", Target: "/"}))
}

func TestTargetsBehindStripPrefix(t *testing.T) {
	c := proxytest.NewCluster()
	web(t, c, "shop", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host, " ", r.RequestURI) })
	withDefault := object("web", 1, classless, [4]string{"shop.example", "Prefix", "/", "shop"})
	withDefault.Spec.DefaultBackend = &withDefault.Spec.Rules[0].HTTP.Paths[0].Backend
	proxytest.Set(c, kind.Ingress, withDefault)
	s, _ := start(t, c, ingress.Config{})
	for target, want := range map[string]string{
		"/app/a%2Fb":         "200 example.com /a%2Fb",
		"/app":               "200 example.com /",
		"/apphttp://admin/f": "400 ingress: invalid path",
		"/app%2Fa":           "400 ingress: invalid path",
	} {
		w := httptest.NewRecorder()
		http.StripPrefix("/app", s).ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
		require.Contains(t, fmt.Sprint(w.Code, " ", w.Body), want, target)
	}
}

func TestNoContentTypeIsGuessed(t *testing.T) {
	c := proxytest.NewCluster()
	web(t, c, "shop", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("hints") {
			w.WriteHeader(http.StatusEarlyHints)
		}
		w.Header()["Content-Type"] = r.URL.Query()["type"]
		fmt.Fprint(w, "<html>an upload</html>")
	})
	proxytest.Set(c, kind.Ingress, object("web", 1, classless, [4]string{"", "Prefix", "/", "shop"}))
	s, _ := start(t, c, ingress.Config{})
	front := httptest.NewServer(s)
	defer front.Close()
	for query, want := range map[string][]string{"": nil, "hints": nil, "type=text/css": {"text/css"}, "hints&type=text/css": {"text/css"}} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, front.URL+"/?"+query, nil)
		require.NoError(t, err)
		response, err := front.Client().Do(request)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, want, response.Header["Content-Type"], "query %q", query)
	}
}
