package https_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// plane is one of several control planes. Its responses contain its name.
type plane struct {
	stop func()
	busy chan struct{} // once closed, it responds with 503
	hung chan struct{} // once closed, it does not respond
}

// planes starts control planes whose certificates are for their own names.
func planes(t *testing.T, names ...string) (https.Config, map[string]plane) {
	ca, err := pki.NewCA("ca", time.Hour)
	require.NoError(t, err)
	listeners, all := map[string]*memnet.Listener{}, map[string]plane{}
	for _, name := range names {
		cert, err := ca.Renewed(pki.Request{Hosts: []string{name}})
		require.NoError(t, err)
		l := memnet.Listen(name)
		listeners[name+":443"] = l
		busy, hung := make(chan struct{}), make(chan struct{})
		s := &http.Server{TLSConfig: &tls.Config{GetCertificate: cert.ForServer}, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			select {
			case <-busy:
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			case <-hung:
				<-r.Context().Done()
				return
			default:
			}
			if r.ProtoMajor != 2 {
				w.WriteHeader(http.StatusHTTPVersionNotSupported) // each watch would have a connection of its own
				return
			}
			if r.URL.Query().Has("watch") {
				_ = http.NewResponseController(w).Flush()
				<-r.Context().Done()
				return
			}
			_, _ = fmt.Fprintf(w, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":%q,"namespace":"default"}}`, name)
		})}
		done := make(chan struct{})
		go func() {
			defer close(done)
			_ = s.ServeTLS(l, "", "")
		}()
		stop := func() {
			_ = s.Close()
			_ = l.Close()
			<-done
		}
		t.Cleanup(stop)
		all[name] = plane{stop, busy, hung}
	}
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return listeners[address].Dial(ctx) }
	cfg := https.Config{Server: "https://" + names[0], CAData: ca.CertPEM(), Dial: dial}
	for _, name := range names[1:] {
		cfg.Servers = append(cfg.Servers, "https://"+name)
	}
	return cfg, all
}

func TestNextServerIsTaken(t *testing.T) {
	cfg, all := planes(t, "a", "b", "c", "d")
	c := connect(t, cfg)
	maps := client.For(c, kind.ConfigMap)
	at := func() string {
		got, err := maps.Get(t.Context(), "default", "any")
		require.NoError(t, err)
		return got.Name
	}
	require.Equal(t, "a", at())
	w, err := maps.Watch(t.Context(), client.FromRevision(1))
	require.NoError(t, err)
	all["a"].stop()
	_, err = w.Next(t.Context())
	require.Error(t, err, "a watch ends with its server")
	require.NoError(t, w.Close())
	w, err = maps.Watch(t.Context(), client.FromRevision(1))
	require.NoError(t, err)
	defer func() { require.NoError(t, w.Close()) }()
	require.Equal(t, "b", at())

	close(all["b"].busy)
	_, err = maps.Create(t.Context(), kind.ConfigMap.New(), client.InNamespace("default"))
	require.True(t, apierrors.IsServiceUnavailable(err), "a write may have happened, and is not sent again: %v", err)
	require.Equal(t, "c", at())
	close(all["c"].busy)
	require.Equal(t, "d", at(), "a read is")

	require.NoError(t, c.SetServers("https://d", "https://b"))
	require.Equal(t, "d", at())
	all["d"].stop()
	_, err = maps.Get(t.Context(), "default", "any")
	require.True(t, apierrors.IsServiceUnavailable(err), err)
	all["b"].stop()
	_, err = maps.Get(t.Context(), "default", "any")
	require.ErrorContains(t, err, "b: ")
	require.ErrorContains(t, err, "d: ")

	require.ErrorContains(t, c.SetServers(), "at least one")
	require.ErrorContains(t, c.SetServers("d"), `"d": want a URL such as`)
	for _, bad := range []string{"", "http://b", "https://b/path"} {
		cfg.Servers = []string{"https://b", bad}
		_, err := https.New(cfg)
		require.ErrorContains(t, err, "Config.Servers[1]", bad)
	}
}

// TestServerThatHangsIsLeft checks that the client gives up on a server when a request times out, and uses the next one from then on.
func TestServerThatHangsIsLeft(t *testing.T) {
	cfg, all := planes(t, "a", "b")
	c := connect(t, cfg)
	close(all["a"].hung)
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := client.For(c, kind.ConfigMap).Get(short, "default", "any")
	require.ErrorIs(t, err, context.DeadlineExceeded)
	long, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	got, err := client.For(c, kind.ConfigMap).Get(long, "default", "any")
	require.NoError(t, err)
	require.Equal(t, "b", got.Name)
}

// muteConn stops sending, without any error, once mute is closed.
type muteConn struct {
	net.Conn
	mute chan struct{}
}

func (c muteConn) Write(p []byte) (int, error) {
	select {
	case <-c.mute:
		return len(p), nil
	default:
		return c.Conn.Write(p)
	}
}

func TestEverythingMovesWithTheClient(t *testing.T) {
	for _, fault := range []string{"503", "timeout", "dead connection", "SetServers"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg, all := planes(t, "a", "b")
				mute, dial := make(chan struct{}), cfg.Dial
				cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
					conn, err := dial(ctx, network, address)
					if err == nil && address == "a:443" {
						conn = muteConn{conn, mute}
					}
					return conn, err
				}
				c := connect(t, cfg)
				maps := client.For(c, kind.ConfigMap)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var watchers []client.Watcher
				for range 3 {
					w, err := maps.Watch(t.Context(), client.FromRevision(1))
					require.NoError(t, err)
					watchers = append(watchers, w)
				}
				switch fault {
				case "503":
					close(all["a"].busy)
					_, err := maps.Get(ctx, "default", "any")
					require.NoError(t, err)
				case "timeout":
					close(all["a"].hung)
					read, write := make(chan error, 1), make(chan error, 1)
					go func() { _, err := maps.Get(ctx, "default", "any"); read <- err }()
					go func() { _, err := maps.Create(ctx, kind.ConfigMap.New(), client.InNamespace("default")); write <- err }()
					short, cancel := context.WithTimeout(ctx, time.Second)
					defer cancel()
					_, err := maps.Get(short, "default", "any")
					require.ErrorContains(t, err, "https://a/")
					require.NoError(t, <-read, "a read in flight is sent again")
					require.ErrorContains(t, <-write, "moved from a to b", "a write is not")
				case "dead connection":
					close(mute)
				case "SetServers":
					require.NoError(t, c.SetServers("https://b"))
				}
				for _, w := range watchers {
					_, err := w.Next(ctx)
					require.Error(t, err)
					require.NoError(t, ctx.Err(), "the watch stayed at the old server")
					require.NoError(t, w.Close())
				}
				require.Equal(t, "https://b", c.Server())

				close(all["b"].hung)
				_, err := maps.Get(ctx, "default", "any")
				require.ErrorContains(t, err, "https://b/", "the error names the server that failed")
			})
		})
	}
}
