package gateway_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/streammemory"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

const (
	// agentVariable makes TestStalledStreams an agent. It has the server, the CA's hash, a token and a directory.
	agentVariable = "KEELSON_TEST_STALLED_AGENT"

	smallMemory  = 256 << 20
	socketBuffer = 64 << 10 // so that streams stall early
	endless      = "Content-Length: 1000000000000\r\n\r\n"
	toWebSocket  = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
)

var twoWay = flag.Bool("two-way", false, "in TestStalledStreams, also stall streams in both directions")

// TestStalledStreams opens all the streams that one tenant gets, and reads none. The agent has its own process, to measure it separately.
func TestStalledStreams(t *testing.T) {
	testenv.Long(t)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(smallMemory))
	if settings := os.Getenv(agentVariable); settings != "" {
		runMeasuredAgent(t, strings.SplitN(settings, " ", 4))
		return
	}
	if testenv.RaceDetector() {
		t.Skip("the race detector enlarges stacks")
	}
	const dial = "POST /apis/example.com/v1/namespaces/default/apps/web/keelson-dial?port=http HTTP/1.1\r\nHost: api\r\n" +
		"Connection: Upgrade\r\nUpgrade: " + duplex.Protocol + "\r\n\r\n"
	for _, c := range []struct{ name, request, rejection string }{
		{"download", "GET /download HTTP/1.1\r\nHost: web\r\n\r\n", "too many requests for this tenant"},
		{"upload", "POST /upload HTTP/1.1\r\nHost: web\r\nTransfer-Encoding: chunked\r\n\r\nffffffffff\r\n", "for this tenant"},
		{"WebSocket", "GET /both HTTP/1.1\r\nHost: web\r\n" + toWebSocket, "too many requests for this tenant"},
		{"dial over HTTPS", dial, "the control plane's memory allows"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if !*twoWay && strings.Contains(c.request, "Upgrade") {
				t.Skip("needs -two-way")
			}
			s := startMeasured(t)
			member, machine := s.settle()
			var streams int64
			var upgraded []net.Conn
			for ; ; streams++ {
				conn := s.connect(c.request == dial)
				_, err := io.WriteString(conn, c.request)
				require.NoError(t, err)
				if c.name == "upload" {
					go s.flood(conn)
				}
				response, err := http.ReadResponse(bufio.NewReader(conn), nil) //nolint:bodyclose // the connection is closed instead
				require.NoError(t, err)
				if response.StatusCode > http.StatusOK {
					text, _ := io.ReadAll(response.Body)
					require.Contains(t, string(text), c.rejection)
					break
				}
				if response.StatusCode == http.StatusSwitchingProtocols {
					upgraded = append(upgraded, conn)
				}
			}
			for _, conn := range upgraded {
				go s.flood(conn)
			}
			memberAfter, machineAfter := s.settle()
			member, machine = memberAfter-member, machineAfter-machine
			t.Logf("each of %d streams holds %d KiB of the member and %d KiB of the agent", streams, member/streams>>10, machine/streams>>10)
			t.Logf("each client has sent %d KiB", s.writes.Load()*int64(len(floodFrame))/streams>>10)
			windows := streammemory.Current().Windows
			require.Greater(t, streams, int64(64))
			require.Less(t, member, streams*streammemory.MemberCost+windows)
			require.Less(t, machine, streams*streammemory.MachineCost+windows)
		})
	}
}

// flooder writes without end.
type flooder struct{ writes atomic.Int64 }

// floodFrame is also a valid frame of a dial.
var floodFrame = append([]byte{duplex.Stdin, 0x80, 0}, strings.Repeat("\n", 0x8000)...)

func (f *flooder) flood(conn net.Conn) {
	for ; ; f.writes.Add(1) {
		if _, err := conn.Write(floodFrame); err != nil {
			return
		}
	}
}

// memoryWhenStalled returns the live heap and the stacks of this process.
func (f *flooder) memoryWhenStalled() int64 {
	for last := int64(0); last != f.writes.Load(); time.Sleep(time.Second) {
		last = f.writes.Load()
	}
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc + stats.StackInuse)
}

// narrowListener shrinks the buffers of its connections.
type narrowListener struct{ net.Listener }

func (l narrowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	shrinkBuffers(conn)
	return conn, err
}

func shrinkBuffers(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetWriteBuffer(socketBuffer)
		_ = tcp.SetReadBuffer(2 * socketBuffer)
	}
}

// runMeasuredAgent prints its memory for each line of input.
func runMeasuredAgent(t *testing.T, settings []string) {
	var f flooder
	serve := func(ctx context.Context, conn net.Conn) {
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		shrinkBuffers(conn)
		switch line, _ := bufio.NewReader(conn).ReadString('\n'); {
		case strings.Contains(line, "/upload"):
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n\r\nuploading")
			return
		case strings.Contains(line, "/download"):
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n"+endless)
		default:
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\n"+toWebSocket)
		}
		f.flood(conn)
	}
	run := func(ctx context.Context, task *agent.Task[*app]) error {
		listener, err := task.Listen("http")
		for err == nil {
			var conn net.Conn
			if conn, err = listener.Accept(); err == nil {
				go serve(ctx, conn)
			}
		}
		return err
	}
	machine := machines.New()
	machine.Name = "a"
	a, err := agent.Join(t.Context(), agent.Config{
		Servers: settings[:1], CAHash: settings[1], Token: settings[2], DataDir: settings[3], MinFreeBytes: -1,
		Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: run}},
	})
	require.NoError(t, err)
	go func() { _ = a.Run(t.Context()) }()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(f.memoryWhenStalled())
	}
}

// measured is a member with a gateway on real sockets, and the process of an agent that runs the app "web".
type measured struct {
	flooder
	t            *testing.T
	gateway, api string
	admin        tls.Certificate
	toAgent      io.Writer
	fromAgent    io.Reader
}

func startMeasured(t *testing.T) *measured {
	s, ctx := &measured{t: t}, t.Context()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	cp, err := controlplane.New(controlplane.Config{
		DataDir: t.TempDir(), Listener: narrowListener{listener}, Kinds: []*kind.Kind{apps.Kind(), appSets.Kind(), machines.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{appUnits}}},
	})
	require.NoError(t, err)
	result := make(chan error, 1)
	go func() { result <- cp.Run(ctx) }()
	t.Cleanup(func() { require.NoError(t, <-result) })
	k, err := cp.KubeconfigFor(ctx, gatewayAdmin)
	require.NoError(t, err)
	s.admin, err = tls.X509KeyPair(k.CertData, k.KeyData)
	require.NoError(t, err)
	s.startAgent(cp, k.Server)

	units, web := client.For(cp.Client(), apps), &app{Spec: appSpec{Needs: agent.Needs{Ports: []agent.Port{{Name: "http", Private: true}}}}}
	web.Namespace, web.Name = "default", "web"
	_, err = units.Create(ctx, web)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		web, err = units.Get(ctx, "default", "web")
		return err == nil && web.Status.Available()
	}, time.Minute, 20*time.Millisecond)
	route := func(*http.Request) (gateway.Target, error) { return gateway.Target{Unit: web, Port: "http"}, nil }
	g, err := gateway.New(cp.Client(), apps.Kind(), route, gateway.Config{})
	require.NoError(t, err)
	front := httptest.NewUnstartedServer(g)
	front.Listener = narrowListener{front.Listener}
	front.Start()
	t.Cleanup(front.Close)
	s.gateway, s.api = front.Listener.Addr().String(), strings.TrimPrefix(k.Server, "https://")
	return s
}

func (s *measured) startAgent(cp *controlplane.ControlPlane, server string) {
	t, ctx := s.t, s.t.Context()
	hash, err := cp.CAHash(ctx)
	require.NoError(t, err)
	token, err := cp.AgentToken(ctx, machines.Kind(), time.Hour)
	require.NoError(t, err)
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestStalledStreams$")
	cmd.Env = append(os.Environ(), agentVariable+"="+strings.Join([]string{server, hash, token, t.TempDir()}, " "))
	s.toAgent, err = cmd.StdinPipe()
	require.NoError(t, err)
	s.fromAgent, err = cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it was killed
}

func (s *measured) connect(toAPI bool) net.Conn {
	address := s.gateway
	if toAPI {
		address = s.api
	}
	conn, err := net.Dial("tcp", address)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	shrinkBuffers(conn)
	if toAPI {
		return tls.Client(conn, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{s.admin}})
	}
	return conn
}

// settle returns the memory of both processes once neither can write.
func (s *measured) settle() (member, machine int64) {
	s.memoryWhenStalled()
	fmt.Fprintln(s.toAgent)
	_, err := fmt.Fscanln(s.fromAgent, &machine)
	require.NoError(s.t, err)
	return s.memoryWhenStalled(), machine
}
