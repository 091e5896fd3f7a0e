package apiserver_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/dialog"
	"github.com/keelson-dev/keelson/internal/conn/shares"
)

// echoes have a dialog that responds with all of its messages so far.
func echoes() kind.Type[*machine] {
	post := func(context.Context, kind.Call) (io.ReadCloser, error) {
		var all string
		s := &dialog.Server{Timeout: 5 * time.Minute, Opened: func() func() { return func() {} }}
		s.Respond = func(_ context.Context, message []byte) ([]byte, error) {
			switch text := string(message); {
			case text == "invalid":
				return nil, apierrors.NewBadRequest(text)
			case text == "first" && all != "":
				return nil, errors.New("it is not the first")
			case text == "slow":
				<-time.After(15 * time.Second)
			case text == "!":
				s.Signal()
			}
			all += string(message)
			return []byte(all), nil
		}
		return s, nil
	}
	handlers := map[string]kind.Handler{"echo": {Post: post, ContentType: dialog.MediaType}}
	return kind.Must(kind.Define[machineSpec, struct{}]("vms.example.com/v1", "Echo")).ClusterScoped().With(kind.Strategy{Handlers: handlers})
}

func TestDialog(t *testing.T) {
	eachProtocol(t, "HTTP1 HTTP2", shares.Config{Memory: 32 << 20, Connections: 100}, func(t *testing.T, b *budgeted) {
		remote, err := https.New(https.Config{Server: "https://api", Token: "system:node:a", Transport: b.client(0).Transport})
		require.NoError(t, err)
		signals := make(chan struct{}, 10)
		c := dialog.Client{OnSignal: func() { signals <- struct{}{} }}
		c.Post = func(ctx context.Context, input *dialog.Input) (io.ReadCloser, error) {
			call := &kind.Call{Input: input}
			response, err := remote.Do(ctx, &client.Request{Verb: client.Create, Kind: echoes().Kind(), Name: "e", Subresource: "echo", Call: call})
			if err != nil {
				return nil, err
			}
			return response.Body, nil
		}
		defer c.Close()
		send := func(message string) string {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			response, err := c.Send(ctx, []byte(message))
			if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
				return http.StatusText(int(status.Status().Code))
			} else if err != nil {
				return err.Error()
			}
			return string(response)
		}
		ended := func() bool {
			synctest.Wait()
			select {
			case <-c.Ended():
				return true
			default:
				return false
			}
		}

		require.Equal(t, "Not Found", send("a"))
		e := echoes().New()
		e.Name = "e"
		_, err = client.For(b.local, echoes()).Create(t.Context(), e)
		require.NoError(t, err)
		require.Equal(t, "a", send("a"))
		<-time.After(4 * time.Minute)
		require.Equal(t, "a!", send("!"), "it outlasts the timeouts of requests")
		<-signals
		require.Equal(t, "first", send("first"), "a message that fails is repeated in a new dialog")
		require.Equal(t, "Bad Request", send("invalid"))
		require.Equal(t, "Bad Request", send(strings.Repeat("x", 5000)))

		require.Equal(t, "b", send("b"))
		require.Contains(t, send("slow"), "has not responded")
		require.Contains(t, send("slow"), "has not responded", "also to a first message")
		require.Equal(t, "c", send("c"), "a late response is discarded")

		require.False(t, ended())
		<-time.After(5 * time.Minute)
		require.True(t, ended(), "by silence")

		var watches []io.Closer
		for watcher := b.client(0); ; {
			response, err := b.send(watcher, "system:node:a", "/api/v1/configmaps?watch=true") //nolint:bodyclose // below
			require.NoError(t, err)
			if watches = append(watches, response.Body); response.StatusCode != http.StatusOK {
				break
			}
		}
		require.Equal(t, "e", send("e"))
		require.True(t, ended(), "without capacity for a stream, each message is a request")
		for _, watch := range watches {
			require.NoError(t, watch.Close())
		}
		<-time.After(time.Second) // since Go 1.27, net/http first tries to drain a closed body

		require.Equal(t, "d", send("d"))
		require.False(t, ended())
		b.server.Drain()
		require.True(t, ended(), "by the server's shutdown")
		require.Empty(t, signals)
	})
}
