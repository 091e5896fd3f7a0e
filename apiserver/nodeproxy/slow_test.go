package nodeproxy_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client/stream"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/internal/conn/spdyclient"
	"github.com/keelson-dev/keelson/kubelet/streaming"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// pace is a client's output device. It accepts nothing at first, and then a given number of bytes per second.
type pace struct {
	pause time.Duration
	rate  int
	taken int
}

func (p *pace) Write(data []byte) (int, error) {
	time.Sleep(p.pause + time.Duration(len(data))*time.Second/time.Duration(p.rate))
	p.pause = 0
	p.taken += len(data)
	return len(data), nil
}

// atEachPace runs a test in virtual time, with a reader that pauses and with one that is slow.
func atEachPace(t *testing.T, name string, test func(t *testing.T, reader *pace)) {
	for kind, reader := range map[string]pace{"pause": {pause: 35 * time.Second, rate: 1 << 20}, "slow": {rate: 8 << 10}} {
		t.Run(name+"/"+kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				defer time.Sleep(time.Minute) // for goroutines that are asleep
				test(t, &reader)
			})
		})
	}
}

// producer is a kubelet on which every command, log and port has the given number of bytes of output.
func producer(size int, webSockets bool) http.HandlerFunc {
	write := func(_ context.Context, out io.Writer) error {
		_, err := io.Copy(out, io.LimitReader(strings.NewReader(strings.Repeat("x", size)), int64(size)))
		return err
	}
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case streaming.IsWebSocket(r) && !webSockets:
			http.Error(w, "want SPDY", http.StatusBadRequest)
		case strings.HasPrefix(r.URL.Path, "/portForward/"):
			streaming.ServePorts(w, r, func(ctx context.Context, _ int32, s io.ReadWriteCloser) error { return write(ctx, s) })
		case strings.HasPrefix(r.URL.Path, "/containerLogs/") && streaming.IsWebSocket(r):
			streaming.ServeOutput(w, r, write)
		case strings.HasPrefix(r.URL.Path, "/containerLogs/"):
			_ = write(r.Context(), w)
		default:
			o, _ := streaming.ParseOptions(r)
			streaming.Serve(w, r, o, func(ctx context.Context, s kruntime.Streams) error { return write(ctx, s.Stdout) })
		}
	}
}

// chain starts a kubelet and an API server in front of it.
func chain(t *testing.T, handler http.HandlerFunc) (front, kubelet *linkServer) {
	kubelet = serveLinks(t, handler)
	dial := func(context.Context, *corev1.Node) (net.Conn, error) { return kubelet.dial(), nil }
	p, err := nodeproxy.New(cluster(), nodeproxy.Config{Dial: dial})
	require.NoError(t, err)
	front = serveLinks(t, func(w http.ResponseWriter, r *http.Request) {
		assert.NoError(t, p.ServeHTTP(w, r, "x", "p", r.URL.Path[1:]))
	})
	return front, kubelet
}

// dialLikeKubectl opens a WebSocket that pings every 5 s, also while it does not read, and fails when it has read no pong for a minute.
func dialLikeKubectl(t *testing.T, server *linkServer, path, protocol string) *websocket.Conn {
	conn := server.dial()
	expect := func(context.Context, []byte) { _ = conn.SetReadDeadline(time.Now().Add(61 * time.Second)) }
	options := &websocket.DialOptions{HTTPClient: clientOver(conn), Subprotocols: []string{protocol}, OnPongReceived: expect}
	socket, _, err := websocket.Dial(t.Context(), "http://server"+path, options) //nolint:bodyclose // the connection has it
	require.NoError(t, err)
	socket.SetReadLimit(-1)
	expect(t.Context(), nil)
	go func() {
		for err := error(nil); err == nil; {
			time.Sleep(5 * time.Second)
			_, err = conn.Write([]byte{0x89, 0x80, 0, 0, 0, 0})
		}
	}()
	return socket
}

func TestSlowWebSocketClientsGetEverything(t *testing.T) {
	const size = 3 * window // so that writes wait, and the end is written long before it is read
	for name, c := range map[string]struct {
		path, protocol     string
		translated, direct bool
	}{
		"exec":          {path: "/exec?command=cat&stdout=1", protocol: stream.Protocol},
		"attach":        {path: "/attach?stdout=1", protocol: streaming.ProtocolV4},
		"translated":    {path: "/exec?command=cat&stdout=1", protocol: stream.Protocol, translated: true},
		"port channels": {path: "/portforward?ports=80", protocol: streaming.ProtocolV4},
		"log":           {path: "/log", protocol: "binary.k8s.io"},
		"kubelet's log": {path: "/containerLogs/x/p/c", protocol: "binary.k8s.io", direct: true},
	} {
		atEachPace(t, name, func(t *testing.T, reader *pace) {
			server, kubelet := chain(t, producer(size, !c.translated))
			if c.direct {
				server = kubelet
			}
			socket := dialLikeKubectl(t, server, c.path, c.protocol)
			defer func() { _ = socket.CloseNow() }()
			for {
				_, message, err := socket.Read(t.Context())
				if err != nil {
					require.Equal(t, size, reader.taken, err)
					require.Equal(t, websocket.StatusNormalClosure, websocket.CloseStatus(err), err)
					break
				}
				_, _ = reader.Write(make([]byte, strings.Count(string(message), "x")))
			}
			synctest.Wait()
			require.Zero(t, server.handlers.Load()+kubelet.handlers.Load(), "handlers outlive their client")
		})
	}
}

// typist is input that never ends.
type typist struct{}

func (typist) Read(p []byte) (int, error) {
	time.Sleep(5 * time.Second)
	return copy(p, "y"), nil
}

// The output of these fits the buffers: a write of SPDY's library that waits holds a mutex, which stops virtual time.
func TestSlowSPDYClientsGetEverything(t *testing.T) {
	const size = window / 2
	request := func(t *testing.T, path string) *http.Request {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://server"+path, nil)
		require.NoError(t, err)
		return req
	}
	forward := func(t *testing.T, hc *http.Client, reader *pace) {
		header := http.Header{"Port": {"80"}, "Requestid": {"0"}}
		var failure strings.Builder
		require.NoError(t, spdyclient.Join(hc, request(t, "/portforward"), streaming.ProtocolPorts,
			spdyclient.Stream{Type: "error", Header: header, To: &failure},
			spdyclient.Stream{Type: "data", Header: header, From: typist{}, To: reader}))
		require.Empty(t, failure.String())
		require.Equal(t, size, reader.taken)
	}
	atEachPace(t, "exec", func(t *testing.T, reader *pace) {
		front, _ := chain(t, producer(size, true))
		ends := spdyclient.Ends{Stdin: typist{}, Stdout: reader}
		outcome, err := spdyclient.Command(clientOver(front.dial()), request(t, "/exec?command=cat&stdin=1&stdout=1"), ends)
		require.Equal(t, size, reader.taken)
		require.NoError(t, err)
		require.Contains(t, string(outcome), "Success")
	})
	atEachPace(t, "port-forward", func(t *testing.T, reader *pace) {
		front, _ := chain(t, producer(size, true))
		forward(t, clientOver(front.dial()), reader)
	})
	for name, path := range map[string]string{"tunnel": "/portforward", "kubelet's tunnel": "/portForward/x/p"} {
		atEachPace(t, name, func(t *testing.T, reader *pace) {
			server, kubelet := chain(t, producer(size, true))
			if path != "/portforward" {
				server = kubelet
			}
			socket := dialLikeKubectl(t, server, path, streaming.ProtocolTunnel)
			defer func() { _ = socket.CloseNow() }()
			forward(t, &http.Client{Transport: tunneled{websocket.NetConn(t.Context(), socket, websocket.MessageBinary)}}, reader)
		})
	}
}

// tunneled responds to a request for SPDY with a connection that is open already.
type tunneled struct{ conn net.Conn }

func (t tunneled) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusSwitchingProtocols, Header: r.Header, Body: t.conn}, nil
}

func TestSlowLogReadersGetEverything(t *testing.T) {
	atEachPace(t, "log", func(t *testing.T, reader *pace) {
		front, _ := chain(t, producer(3*window, true))
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://server/log", nil)
		require.NoError(t, err)
		resp, err := clientOver(front.dial()).Do(req)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		_, err = io.Copy(reader, resp.Body)
		require.NoError(t, err)
		require.Equal(t, 3*window, reader.taken)
	})
}

func TestSlowCommandsGetAllInput(t *testing.T) {
	atEachPace(t, "exec", func(t *testing.T, reader *pace) {
		done := make(chan error)
		front, _ := chain(t, func(w http.ResponseWriter, r *http.Request) {
			streaming.Serve(w, r, streaming.Options{Stdin: true}, func(ctx context.Context, s kruntime.Streams) error {
				_, _ = io.Copy(reader, s.Stdin)
				done <- ctx.Err()
				return nil
			})
		})
		socket := dialLikeKubectl(t, front, "/exec?command=tar&stdin=1", streaming.ProtocolV4)
		require.NoError(t, socket.Write(t.Context(), websocket.MessageBinary, make([]byte, 1+window*3/4)))
		require.NoError(t, socket.Close(websocket.StatusNormalClosure, ""))
		require.NoError(t, <-done, "the command was canceled")
		require.Equal(t, window*3/4, reader.taken)
	})
}

func TestSilentClientsAreLetGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		front, kubelet := chain(t, producer(1<<10, true))
		for _, server := range []*linkServer{front, kubelet} {
			path := map[*linkServer]string{front: "/log", kubelet: "/exec/x/p/c?output=1"}[server]
			options := &websocket.DialOptions{HTTPClient: clientOver(server.dial())}
			socket, _, err := websocket.Dial(t.Context(), "http://server"+path, options) //nolint:bodyclose // the connection has it
			require.NoError(t, err)
			time.Sleep(11 * time.Minute)
			require.Zero(t, server.handlers.Load())
			require.NoError(t, socket.CloseNow())
		}
	})
}
