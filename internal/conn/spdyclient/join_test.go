package spdyclient_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/moby/spdystream/spdy"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/keelson-dev/keelson/internal/conn/spdyclient"
	"github.com/keelson-dev/keelson/kubelet/streaming"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// endless is an input that never ends.
type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestCommandThatEndsBeforeItsInput(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		streaming.Serve(w, r, streaming.Options{Stdin: true, Stdout: true}, func(_ context.Context, s kruntime.Streams) error {
			_, err := io.CopyN(s.Stdout, s.Stdin, 1<<20)
			return errors.Join(err, &kruntime.ExitError{Code: 7})
		})
	}))
	defer server.Close()
	for range 5 {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL, nil)
		require.NoError(t, err)
		var out bytes.Buffer
		outcome, err := spdyclient.Command(server.Client(), r, spdyclient.Ends{Stdin: endless{}, Stdout: &out})
		require.NoError(t, err)
		require.Contains(t, string(outcome), `"message":"7"`)
		require.Equal(t, 1<<20, out.Len())
	}
}

func TestCancelledWhileNothingIsRead(t *testing.T) {
	for _, taken := range []int{0, 1} { // writes: the one that opens the streams, and input
		server, closed := &played{protocol: "v4.channel.k8s.io"}, make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		server.Reader = io.MultiReader(bytes.NewReader(said(t, reply(1), reply(3))), readerFunc(func([]byte) (int, error) { <-closed; return 0, net.ErrClosed }))
		server.write = func(p []byte) (int, error) {
			if taken--; taken >= 0 {
				return len(p), nil
			}
			cancel()
			<-closed
			return 0, net.ErrClosed
		}
		server.close = sync.OnceFunc(func() { close(closed) })
		_, err := spdyclient.Command(&http.Client{Transport: server}, request(ctx), spdyclient.Ends{Stdin: endless{}})
		require.ErrorIs(t, err, context.Canceled)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestRefused(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL, nil)
	require.NoError(t, err)
	err = spdyclient.Join(server.Client(), r, "any")
	var refused *spdyclient.RefusedError
	require.ErrorAs(t, err, &refused)
	require.Equal(t, http.StatusNotFound, refused.Response.StatusCode)
	require.ErrorContains(t, err, "404 Not Found: 404 page not found")
}

func request(ctx context.Context) *http.Request {
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://node/", nil)
	return r
}

// played is a server that replays recorded output.
type played struct {
	io.Reader
	protocol string
	write    func([]byte) (int, error) // nil accepts all writes
	close    func()
}

func (p *played) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusSwitchingProtocols, Header: http.Header{"X-Stream-Protocol-Version": {p.protocol}}, Body: p}, nil
}

func (p *played) Write(data []byte) (int, error) {
	if p.write == nil {
		return len(data), nil
	}
	return p.write(data)
}

func (p *played) Close() error {
	if p.close != nil {
		p.close()
	}
	return nil
}

// said encodes frames as bytes.
func said(t testing.TB, frames ...spdy.Frame) []byte {
	var out bytes.Buffer
	framer, err := spdy.NewFramer(&out, nil)
	require.NoError(t, err)
	for _, f := range frames {
		require.NoError(t, framer.WriteFrame(f))
	}
	return out.Bytes()
}

func data(id spdy.StreamId, text string, flags spdy.DataFlags) spdy.Frame {
	return &spdy.DataFrame{StreamId: id, Data: []byte(text), Flags: flags}
}

func reply(id spdy.StreamId) spdy.Frame {
	return &spdy.SynReplyFrame{StreamId: id, Headers: http.Header{}}
}

func TestWhatServersSay(t *testing.T) {
	for name, tt := range map[string]struct {
		frames    []spdy.Frame
		out, fail string
	}{
		"all ends":                  {[]spdy.Frame{reply(1), reply(3), data(3, "a", 0), data(1, "{}", 1), data(3, "b", 1), data(3, "late", 0)}, "ab", ""},
		"resets":                    {[]spdy.Frame{reply(1), reply(3), data(3, "a", 0), data(1, "{}", 0), &spdy.RstStreamFrame{StreamId: 3, Status: spdy.Cancel}, data(3, "late", 0)}, "a", ""},
		"the connection ends":       {[]spdy.Frame{reply(1), reply(3), data(3, "a", 0), data(1, "{}", 0)}, "a", ""},
		"no outcome":                {[]spdy.Frame{reply(1), reply(3), data(3, "a", 1)}, "a", "closed the connection"},
		"a stream that nobody has":  {[]spdy.Frame{reply(5), reply(2), data(2, "x", 1), data(5, "x", 1), &spdy.RstStreamFrame{StreamId: 9, Status: spdy.Cancel}, data(1, "{}", 0)}, "", ""},
		"an answer given twice":     {[]spdy.Frame{reply(3), reply(3), data(1, "{}", 0)}, "", ""},
		"an end given twice":        {[]spdy.Frame{data(3, "a", 1), data(3, "b", 1), data(1, "{}", 0)}, "a", ""},
		"frames that don't concern": {[]spdy.Frame{&spdy.GoAwayFrame{}, &spdy.SettingsFrame{}, &spdy.PingFrame{Id: 2}, data(1, "{}", 0)}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			server := &played{Reader: bytes.NewReader(said(t, tt.frames...)), protocol: "v4.channel.k8s.io"}
			var out strings.Builder
			outcome, err := spdyclient.Command(&http.Client{Transport: server}, request(t.Context()), spdyclient.Ends{Stdout: &out})
			require.Equal(t, tt.out, out.String())
			if tt.fail != "" {
				require.ErrorContains(t, err, tt.fail)
				return
			}
			require.NoError(t, err)
			require.Equal(t, "{}", string(outcome))
		})
	}
	err := spdyclient.Join(&http.Client{Transport: &played{protocol: "v9"}}, request(t.Context()), "v8")
	require.ErrorContains(t, err, fmt.Sprintf("the server speaks %q, want %q", "v9", "v8"))
}

// FuzzServer feeds arbitrary bytes from the server: whatever they are, the command ends when they do.
func FuzzServer(f *testing.F) {
	f.Add(said(f, reply(1), data(1, "{}", 1)))
	f.Add(said(f, &spdy.SettingsFrame{}, &spdy.RstStreamFrame{StreamId: 1, Status: spdy.Cancel}, data(7, "", 1)))
	f.Fuzz(func(t *testing.T, bytesOf []byte) {
		server := &played{Reader: bytes.NewReader(bytesOf), protocol: "v4.channel.k8s.io"}
		outcome, err := spdyclient.Command(&http.Client{Transport: server}, request(t.Context()), spdyclient.Ends{Stdin: strings.NewReader("x"), Stdout: io.Discard})
		if err == nil {
			require.NotEmpty(t, outcome)
		}
	})
}
