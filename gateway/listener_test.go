package gateway_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/net/http2"

	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func TestAnHTTP2ConnectionThatBeginsDuringAStopDoesNotDelayIt(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		cfg := gateway.ServerConfig{Address: ":443"}
		cfg.CertFile, cfg.KeyFile = newKeyPair(t, "web", time.Hour).write(t, t.TempDir())
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		raw, err := server.dial(t.Context(), "tcp", "web:443")
		require.NoError(t, err)
		defer raw.Close()
		s.Advance(time.Millisecond)
		server.cancel()
		s.Advance(time.Millisecond)
		conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
		fmt.Fprint(conn, http2.ClientPreface)
		require.NoError(t, http2.NewFramer(conn, conn).WriteSettings())
		s.Advance(5 * time.Second)
		require.True(t, server.isStopped())
	})
}

func TestClientsAreToldToCloseTheirConnectionsBeforeAStop(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/hints" {
				w.WriteHeader(http.StatusEarlyHints)
			}
			respondAfter(w, r)
		}
		s.start("web", serving(0))
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), gateway.ServerConfig{Address: ":80", StopDelay: time.Minute})
		closes := func(path string) bool {
			response, err := server.Get("http://web" + path)
			require.Equal(t, "200 done", summarize(response, err))
			return response.Close
		}
		require.False(t, closes("/"))
		server.cancel()
		s.Advance(time.Second)
		require.True(t, closes("/"))
		require.True(t, closes("/hints"))
		options := &websocket.DialOptions{HTTPClient: server.Client}
		socket, response, err := websocket.Dial(t.Context(), "ws://web/", options) //nolint:bodyclose // the library does
		require.NoError(t, err)
		require.Equal(t, []string{"Upgrade"}, response.Header["Connection"])
		require.NoError(t, socket.CloseNow())
	})
}

func TestTLSSettingsForEachClientKeepHTTP2AndTheFiles(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		own := newKeyPair(t, "own", time.Hour)
		cert, err := tls.X509KeyPair([]byte(own.cert), []byte(own.key))
		require.NoError(t, err)
		configs := map[string]*tls.Config{
			"settings":    {ClientAuth: tls.RequestClientCert},
			"certificate": {Certificates: []tls.Certificate{cert}},
			"protocol":    {NextProtos: []string{"http/1.1"}},
		}
		choose := func(hello *tls.ClientHelloInfo) (*tls.Config, error) { return configs[hello.ServerName], nil }
		cfg := gateway.ServerConfig{Address: ":443", TLS: &tls.Config{GetConfigForClient: choose}}
		cfg.CertFile, cfg.KeyFile = newKeyPair(t, "file", time.Hour).write(t, t.TempDir())
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		server.Transport.(*http.Transport).ForceAttemptHTTP2 = true
		for _, c := range []struct{ host, want string }{
			{host: "other", want: "file HTTP/2.0"},
			{host: "certificate", want: "own HTTP/2.0"},
			{host: "settings", want: "file HTTP/2.0"},
			{host: "protocol", want: "file HTTP/1.1"},
		} {
			response, err := server.Get("https://" + c.host)
			require.Contains(t, summarize(response, err), "404", c.host)
			require.Equal(t, c.want, response.TLS.PeerCertificates[0].Subject.CommonName+" "+response.Proto, c.host)
		}
	})
}

// exhausted is the listener of a process that has no free file descriptor for a while.
type exhausted struct {
	net.Listener
	until time.Time
}

func (l exhausted) Accept() (net.Conn, error) {
	if time.Now().Before(l.until) {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
	}
	return l.Listener.Accept()
}

func TestAServerOutlastsAShortageOfFileDescriptors(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		core, logs := observer.New(zap.ErrorLevel)
		socket := memnet.Listen("web:80")
		cfg := gateway.ServerConfig{Address: ":80", Config: gateway.Config{Logger: zap.New(core)}}
		cfg.Listen = func(context.Context, string) (net.Listener, error) {
			return exhausted{Listener: socket, until: time.Now().Add(30 * time.Second)}, nil
		}
		server, err := gateway.NewServer(s.Client(), keelsonapp.Parts{gateway.Define(apps, routeToWeb)}, cfg)
		require.NoError(t, err)
		stopped := make(chan error)
		go func() { stopped <- server.Run(t.Context()) }()
		t.Cleanup(func() { require.NoError(t, <-stopped) })
		f := &front{Client: &http.Client{Transport: &http.Transport{DialContext: socket.DialContext}}}
		require.Equal(t, "404 Not Found", f.get("web"))
		require.Len(t, logs.All(), 10)
		require.Contains(t, logs.All()[0].ContextMap()["error"], "too many open files")
	})
}
