package agent_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// runOnLoopback runs the unit j with real sockets, and returns it once it is running. The token "secret" is an administrator's.
func runOnLoopback(t testing.TB, runner agent.Runner[*job]) (*controlplane.ControlPlane, *job) {
	var running sync.WaitGroup
	run := func(run func(context.Context) error) {
		ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
		result := make(chan error, 1)
		running.Go(func() { result <- run(ctx) })
		t.Cleanup(func() {
			cancel()
			require.NoError(t, <-result)
		})
	}
	t.Cleanup(running.Wait)
	ctx, cfg := t.Context(), farmConfig()
	cfg.Listen, cfg.Authenticators = "127.0.0.1:0", []authn.Authenticator{authn.Tokens(map[string]authn.User{"secret": dialAdmin})}
	plane := orExit(controlplane.New(cfg))
	run(plane.Run)
	m := machines.New()
	m.Name, runner.Kind = "a", jobs
	a := orExit(agent.Join(ctx, agent.Config{
		Servers: orExit(plane.Servers(ctx)), CAHash: orExit(plane.CAHash(ctx)),
		Token:   orExit(plane.AgentToken(ctx, machines.Kind(), time.Hour)),
		DataDir: t.TempDir(), Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{runner},
	}))
	run(func(ctx context.Context) error { return errors.Join(a.Run(ctx), a.Close()) })
	orExit(client.For(plane.Client(), jobs).Create(ctx, newJob("j", withPorts(agent.Policy{}))))
	cache := controller.NewInformer(plane.Client(), jobs, controller.InformerConfig{})
	run(cache.Run)
	return plane, orExit(cache.WaitFor(ctx, "default", "j", func(j *job, exists bool) bool { return exists && j.Status.Available() }))
}

func TestDialReportsAReset(t *testing.T) {
	plane, j := runOnLoopback(t, agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
		l, err := net.Listen("tcp", t.Unit.Status.Address("web")) // as a process would
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { _ = l.Close() })
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		_, err = conn.Read(make([]byte, 1))
		err = errors.Join(err, conn.(*net.TCPConn).SetLinger(0), conn.Close(), l.Close())
		<-ctx.Done()
		return err
	}})
	require.Regexp(t, `^127\.0\.0\.1:2\d{4}$`, j.Status.Address("web"))
	conn, err := client.For(plane.Client(), jobs).Dial(t.Context(), "default", "j", "web")
	require.NoError(t, err)
	_, err = io.WriteString(conn, "x")
	require.NoError(t, err)
	_, err = io.ReadAll(conn)
	require.ErrorContains(t, err, "the unit's connection was reset")
	require.NoError(t, conn.Close())
}

// TestWebSocketsOfNode runs in .ci/browser, which installs the package.
func TestWebSocketsOfNode(t *testing.T) {
	testenv.Need(t, "the npm package ws in NODE_PATH", "node", "-e", "require('ws')")
	runner := servingWeb(shout)
	runner.Exec = func(_ context.Context, _ *task, e *agent.Exec) error {
		return e.Run(exec.Command(e.Command[0], e.Command[1:]...))
	}
	plane, _ := runOnLoopback(t, runner)
	ca := filepath.Join(t.TempDir(), "ca.crt")
	require.NoError(t, os.WriteFile(ca, orExit(plane.Kubeconfig(t.Context())).CAData, 0o600))
	cmd := exec.CommandContext(t.Context(), "node", "testdata/websocket.cjs", plane.URL()+"/apis/example.com/v1/namespaces/default/jobs/j")
	cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS="+ca)
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
	require.Contains(t, string(output), "passed")
}

// BenchmarkDial sends HTTP requests through a reverse proxy, which connects to a unit directly or through the agent's tunnel.
func BenchmarkDial(b *testing.B) {
	plane, j := runOnLoopback(b, agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
		hello := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }
		return http.Serve(orExit(t.Listen("web")), http.HandlerFunc(hello))
	}})
	tunnel := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return client.For(plane.Client(), jobs).Dial(ctx, "default", "j", "web")
	}
	for name, transport := range map[string]*http.Transport{
		"direct":          {MaxIdleConnsPerHost: 100},
		"tunnel":          {MaxIdleConnsPerHost: 100, DialContext: tunnel},
		"new connections": {DisableKeepAlives: true, DialContext: tunnel},
	} {
		b.Run(name, func(b *testing.B) {
			defer transport.CloseIdleConnections()
			front := httptest.NewServer(&httputil.ReverseProxy{Transport: transport, Rewrite: func(r *httputil.ProxyRequest) {
				r.Out.URL.Scheme, r.Out.URL.Host = "http", j.Status.Address("web")
			}})
			defer front.Close()
			front.Client().Transport.(*http.Transport).MaxIdleConnsPerHost = 100
			b.SetParallelism(8)
			b.RunParallel(func(next *testing.PB) {
				for next.Next() {
					response, err := front.Client().Get(front.URL)
					exitOn(err)
					if text := orExit(io.ReadAll(response.Body)); response.Body.Close() != nil || string(text) != "hello" {
						b.Errorf("got %s: %q", response.Status, text)
					}
				}
			})
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "requests/s")
		})
	}
}
