package nodeproxy_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/conn/forwarding/forwardingtest"
)

func TestTargetsOfTheProxySubresource(t *testing.T) {
	pod := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		if r.URL.Path == "/page" {
			fmt.Fprint(w, `<a href="/a%2Fb/{c}">`)
		} else if strings.Contains(fmt.Sprint(r.Header), "forged") {
			fmt.Fprint(w, r.Header)
		} else {
			fmt.Fprint(w, r.RequestURI)
		}
	}))
	defer pod.Close()
	c := behind(int32(pod.Listener.Addr().(*net.TCPAddr).Port))
	proxy, err := nodeproxy.New(c, nodeproxy.Config{Loopback: netip.MustParsePrefix("127.0.0.1/32")})
	require.NoError(t, err)
	kinds, err := kind.NewSet(builtin.Kinds()...)
	require.NoError(t, err)
	api, err := wire.New(wire.Config{
		Kinds: kinds, Nodes: proxy, Client: func(authn.User) client.Client { return c }, AllowAnonymous: true, Authorizer: authz.AllowAll(),
	})
	require.NoError(t, err)
	front := httptest.NewUnstartedServer(api)
	front.Config.Protocols = new(http.Protocols)
	front.Config.Protocols.SetHTTP1(true)
	front.Config.Protocols.SetUnencryptedHTTP2(true)
	front.Start()
	defer front.Close()
	send := func(t *testing.T, r forwardingtest.Request) string {
		conn, err := net.Dial("tcp", front.Listener.Addr().String())
		require.NoError(t, err)
		return r.Send(t, conn)
	}

	const prefix = "/api/v1/namespaces/x/pods/p/proxy"
	for _, c := range forwardingtest.Cases("api") {
		invalidQuery := strings.Contains(c.Target, "100%") // the API rejects it for any resource
		if !strings.HasPrefix(c.Target, "/") || c.Method != "" || invalidQuery {
			continue
		}
		t.Run(c.String(), func(t *testing.T) {
			c.Target = prefix + c.Target
			status, body, _ := strings.Cut(send(t, c.Request), " ")
			require.Equal(t, c.Status, status, body)
			if c.Forwarded != "" {
				require.Equal(t, c.Forwarded, body)
			}
		})
	}
	t.Run("absolute form", func(t *testing.T) {
		require.Equal(t, "200 /a", send(t, forwardingtest.Request{Host: "api", Target: "http://other" + prefix + "/a"}))
	})
	t.Run("headers", func(t *testing.T) {
		header := []string{"X_Remote_User: forged", "Impersonate.User: forged", "X.Forwarded.For: forged", "X_Forwarded_Uri: forged"}
		require.Equal(t, "200 /", send(t, forwardingtest.Request{Host: "api", Target: prefix + "/", Header: header}))
	})
	t.Run("links", func(t *testing.T) {
		require.Equal(t, `200 <a href="`+prefix+`/a%2Fb/%7Bc%7D">`, send(t, forwardingtest.Request{Host: "api", Target: prefix + "/page"}))
	})
}
