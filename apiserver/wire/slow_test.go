package wire_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/conn/shares"
)

// slowLink is a server's connection that sends 8 KiB in a second, until its write deadline.
type slowLink struct{ net.Conn }

func (l slowLink) Write(p []byte) (written int, err error) {
	for len(p) > written && err == nil {
		n := min(len(p)-written, 8<<10)
		time.Sleep(time.Duration(n) * time.Second / (8 << 10))
		n, err = l.Conn.Write(p[written : written+n])
		written += n
	}
	return written, err
}

type slowListener struct{ net.Listener }

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return slowLink{conn}, err
}

// overSlowLink serves 1 MB of pods that do not compress well, in a list, an object and an event, with the limits of a real server.
func overSlowLink(t *testing.T, gate *flow.Gate, http2 bool) *http.Client {
	sized := func(name string, size int) kind.Instance {
		p, noise := pod("x", name), make([]byte, size/2)
		_, _ = rand.Read(noise)
		p.Annotations = map[string]string{"noise": hex.EncodeToString(noise) + "END"}
		return p
	}
	list := &client.Response{Revision: 7, Object: sized("large", 1<<20)}
	for i := range 300 {
		list.Items = append(list.Items, sized(fmt.Sprint("p", i), 6<<10))
	}
	f := scripted(play(io.EOF, client.Event{Type: client.Added, Object: list.Object, Revision: 7}))
	f.do = func(context.Context, *client.Request) (*client.Response, error) { return list, nil }
	h := handler(t, f, func(c *wire.Config) {
		c.Gate = gate
		c.Authenticator = authn.Func(func(*http.Request) (authn.User, bool, error) {
			return authn.Authenticated(authn.User{Name: "joe"}), true, nil
		})
	})
	var protocols http.Protocols
	protocols.SetHTTP1(!http2)
	protocols.SetUnencryptedHTTP2(http2)
	server := &http.Server{Handler: h, Protocols: &protocols, ReadHeaderTimeout: time.Minute}
	listener := memnet.Listen("api")
	limited := shares.New(shares.Config{Memory: 1 << 40, Connections: 100}).Serve(server, slowListener{listener})
	go func() { _ = server.Serve(limited) }()
	t.Cleanup(func() {
		_ = server.Close()
		time.Sleep(time.Minute) // for writes that are asleep
	})
	return &http.Client{Transport: &http.Transport{DialContext: listener.DialContext, Protocols: &protocols}}
}

func TestSlowClientsGetEverything(t *testing.T) {
	for name, c := range map[string]struct {
		path, encoding string
		objects        int
	}{
		"list": {"pods", "identity", 300}, "compressed list": {"pods", "", 300},
		"object": {"namespaces/x/pods/large", "identity", 1}, "watch": {"pods?watch=true", "identity", 1},
	} {
		for _, http2 := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/http2=", http2), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://api/api/v1/"+c.path, nil)
					require.NoError(t, err)
					if c.encoding != "" {
						req.Header.Set("Accept-Encoding", c.encoding)
					}
					resp, err := overSlowLink(t, nil, http2).Do(req)
					require.NoError(t, err)
					defer func() { _ = resp.Body.Close() }()
					require.Equal(t, c.encoding == "", resp.Uncompressed)
					body, err := io.ReadAll(resp.Body)
					require.NoError(t, err)
					require.Equal(t, c.objects, bytes.Count(body, []byte("END")))
				})
			})
		}
	}
}

func TestSlowListsGiveTheirSeatsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := flow.New(flow.Config{Seats: 1})
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://api/api/v1/pods", nil)
		require.NoError(t, err)
		req.Header.Set("Accept-Encoding", "identity")
		resp, err := overSlowLink(t, gate, false).Do(req)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		next := authz.Attributes{User: authn.Authenticated(authn.User{Name: "joe"}), Verb: "list"}
		_, err = gate.Enter(t.Context(), next, 1)
		require.Error(t, err, "the list has the only seat")
		time.Sleep(time.Minute)
		ticket, err := gate.Enter(t.Context(), next, 1)
		require.NoError(t, err)
		ticket.Release()
		_, err = io.Copy(io.Discard, resp.Body)
		require.NoError(t, err)
	})
}

func TestSlowWebSocketWatchersGetEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		options := &websocket.DialOptions{HTTPClient: overSlowLink(t, nil, false)}
		conn, _, err := websocket.Dial(t.Context(), "http://api/api/v1/pods?watch=true", options) //nolint:bodyclose // conn owns it
		require.NoError(t, err)
		defer func() { _ = conn.CloseNow() }()
		conn.SetReadLimit(-1)
		go func() { _ = conn.Ping(t.Context()) }() // its pong has to wait for the event
		_, event, err := conn.Read(t.Context())
		require.NoError(t, err)
		require.True(t, bytes.Contains(event, []byte("END")))
		_, _, err = conn.Read(t.Context())
		require.Equal(t, websocket.StatusNormalClosure, websocket.CloseStatus(err), err)
	})
}
