package cli_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

// webFarm is an application with a gateway, whose tasks respond with 204.
type webFarm struct {
	t    *testing.T
	held chan struct{} // the route sends when it gets a request for /held, and then waits to receive
}

func (f webFarm) app() cli.App {
	needs := func(*task) agent.Needs { return agent.Needs{Ports: []agent.Port{{Name: "http"}}} }
	serve := func(_ context.Context, t *agent.Task[*task]) error {
		listener, err := t.Listen("http")
		if err != nil {
			return err
		}
		return http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Connection", "close") // so that each request needs the member for a dial
			w.WriteHeader(http.StatusNoContent)
		}))
	}
	route := func(r *http.Request, c client.Client) (gateway.Target, error) {
		if r.URL.Path == "/held" {
			f.held <- struct{}{}
			<-f.held
		}
		unit, err := client.For(c, tasks).Get(r.Context(), "default", "web", client.Cached())
		return gateway.Target{Unit: unit, Port: "http"}, err
	}
	return cli.App{Name: "farm", Config: &controlplane.Config{Parts: app.Parts{
		app.Agents(boxes),
		app.Units(tasks).WithNeeds(needs).WithRun(serve),
		gateway.Define(tasks, route).Reads(tasks, kind.ConfigMap).ForUsers("gateway"),
	}}}
}

func (f webFarm) run(format string, args ...any) *process {
	return start(f.t, f.app(), "", strings.Fields(fmt.Sprintf(format, args...))...)
}

// startCluster starts a server, an agent and the task "web".
func (f webFarm) startCluster(dir, flags string) (*process, user) {
	server := f.run("server --listen 127.0.0.1:0 --data-dir %s %s", dir, flags)
	admin := user{t: f.t, kubeconfig: server.await(f.t, `kubectl --kubeconfig (\S+) get`)}
	f.run("agent --name a --data-dir %s %s", f.t.TempDir(), admin.do("token create agent"))
	admin.apply(`{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: web, namespace: default}}`)
	return server, admin
}

// awaitServing returns the URL of a process's gateway once a task responds through it.
func (f webFarm) awaitServing(p *process) string {
	f.t.Helper()
	url := "http://" + p.await(f.t, `the gateway listens at (\S+)`)
	f.awaitStatus(url, http.StatusNoContent)
	return url
}

func (f webFarm) awaitStatus(url string, code int) (body string) {
	f.t.Helper()
	require.EventuallyWithT(f.t, func(c *assert.CollectT) {
		response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(url)
		require.NoError(c, err)
		defer response.Body.Close()
		data, err := io.ReadAll(response.Body)
		require.NoError(c, err)
		require.Equal(c, code, response.StatusCode, "%s", data)
		body = string(data)
	}, patience, 20*time.Millisecond)
	return body
}

// requireOrderlyStop stops a process during a request, which must finish after /readyz has begun to fail.
func (f webFarm) requireOrderlyStop(p *process) {
	f.t.Helper()
	url, monitoring := f.awaitServing(p), "http://"+p.await(f.t, `listens at (\S+) for metrics`)
	f.awaitStatus(monitoring+"/readyz", http.StatusOK)
	require.Contains(f.t, f.awaitStatus(monitoring+"/metrics", http.StatusOK), "keelson_gateway_requests_total")
	result := make(chan string, 1)
	go func() {
		response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(url + "/held")
		if err != nil {
			result <- err.Error()
			return
		}
		defer response.Body.Close()
		result <- response.Status
	}()
	<-f.held
	p.cancel()
	f.awaitStatus(monitoring+"/readyz", http.StatusServiceUnavailable)
	f.held <- struct{}{}
	require.Equal(f.t, "204 No Content", <-result)
	p.succeeds(f.t)
}

func TestGatewayInAMemberAndAsACommand(t *testing.T) {
	f, serverDir := webFarm{t: t, held: make(chan struct{})}, t.TempDir()
	server, admin := f.startCluster(serverDir, "--gateway 127.0.0.1:0 --gateway-metrics-listen 127.0.0.1:0 --gateway-stop-delay -1s")

	t.Log("it joins, and restarts with its data directory")
	line := "gateway --listen 127.0.0.1:0 --name edge"
	t.Setenv("KEELSON_DATA_DIR", t.TempDir())
	token := admin.do("token create gateway")
	for flags, message := range map[string]string{
		"--listen 127.0.0.1:65536":                              `--listen "127.0.0.1:65536"`,
		"--listen 127.0.0.1:0 --metrics-listen 127.0.0.1:65536": "--metrics-listen",
		"--tls-cert-file absent --tls-key-file absent":          "no such file",
		"--domain https://a":                                    "want a host",
	} {
		failed := f.run("gateway --name failed %s %s", token, flags)
		failed.fails(t, 1, message)
		require.NotContains(t, failed.stderr.String(), "has joined")
	}
	t.Setenv("KEELSON_TOKEN", token)
	require.NotContains(t, admin.do("get leases -n kube-system"), "gateway.failed")
	f.requireOrderlyStop(f.run("%s --metrics-listen 127.0.0.1:0 --stop-delay -1s", line))
	t.Setenv("KEELSON_TOKEN", "")
	restarted := f.run("gateway --listen 127.0.0.1:0")
	f.awaitServing(restarted)
	restarted.stop().succeeds(t)
	f.run("gateway --listen 127.0.0.1:65536 --name edge").fails(t, 1, "cannot serve clients")
	admin.until("status", "1 lost: edge")

	t.Log("it takes the kubeconfig of a user of the part, in an environment that is meant for other commands")
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	admin.do("kubeconfig create gateway --file %s", kubeconfig)
	agentsLine := admin.do("token create agent")
	t.Setenv("KEELSON_DATA_DIR", serverDir)
	for _, test := range []struct{ flags, token, kubeconfig string }{
		{flags: "--kubeconfig " + kubeconfig, token: agentsLine},
		{token: "abcdef.0123456789abcdef"}, // the server's kubeconfig is in its data directory
		{token: agentsLine, kubeconfig: kubeconfig},
	} {
		t.Setenv("KEELSON_TOKEN", test.token)
		t.Setenv("KEELSON_KUBECONFIG", test.kubeconfig)
		p := f.run("gateway --listen 127.0.0.1:0 %s", test.flags)
		f.awaitServing(p)
		p.stop().succeeds(t)
	}

	t.Log("a member stops after its gateway")
	f.requireOrderlyStop(server)
}

func TestGatewayWritesAnAccessLog(t *testing.T) {
	f := webFarm{t: t}
	server, admin := f.startCluster(t.TempDir(), "--gateway 127.0.0.1:0 --gateway-access-log")
	line := "gateway --listen 127.0.0.1:0 --kubeconfig " + admin.kubeconfig
	byDefault := f.run("%s", line)
	f.awaitServing(byDefault)
	require.Empty(t, byDefault.stop().succeeds(t))

	t.Setenv("KEELSON_ACCESS_LOG", "true")
	turnedOff := f.run("%s --access-log=false", line)
	f.awaitServing(turnedOff)
	require.Empty(t, turnedOff.stop().succeeds(t))

	for _, p := range []*process{f.run("%s", line), server} {
		f.awaitServing(p)
		require.Contains(t, p.stop().succeeds(t), `"unit":"default/web","agent":"a","source":"unit","code":204,`)
	}
}

func TestGatewayReportsMistakes(t *testing.T) {
	f, dir := webFarm{t: t}, t.TempDir()
	f.run("gateway --join https://127.0.0.1:1").fails(t, 2, "--join needs --data-dir")
	f.run("gateway --data-dir %s", dir).fails(t, 2, "--join is required")
	f.run("gateway --data-dir %s --kubeconfig k", dir).fails(t, 2, "choose one")
	f.run("gateway --listen 8080").fails(t, 2, "want host:port")
	f.run("gateway --data-dir %s --tls-cert-file c", dir).fails(t, 2, "--tls-key-file")
	f.run("gateway --redirect-listen 127.0.0.1:0").fails(t, 2, "needs --tls-cert-file")
	f.run("gateway --stop-timeout -1s").fails(t, 2, "--stop-timeout -1s")
	f.run("server --gateway 127.0.0.1:0 --gateway-redirect-listen 127.0.0.1:0").fails(t, 2, "needs --gateway-tls-cert-file")
	f.run("server --gateway-metrics-listen 127.0.0.1:0").fails(t, 2, "needs --gateway")
	f.run("gateway --access-log=access.log").fails(t, 2, "want true, false")
	f.run("server --gateway-access-log").fails(t, 2, "needs --gateway")
	f.run("server --gateway 8080").fails(t, 2, "want host:port")
	f.run("server --listen 127.0.0.1:0 --gateway 127.0.0.1:0 --gateway-tls-cert-file %[1]s/c --gateway-tls-key-file %[1]s/k", dir).
		fails(t, 1, dir+"/c")
	f.run("server --data-dir= --listen 127.0.0.1:0 --gateway 127.0.0.1:65536").fails(t, 1, "cannot serve clients")
	t.Setenv("KEELSON_DATA_DIR", t.TempDir())
	f.run("gateway --name edge").fails(t, 2, "--join is required")
	f.run("gateway --ca-hash sha256:0").fails(t, 2, "--join is required")
	run(t, "gateway").fails(t, 2, "gateway")
	run(t, "server --gateway 127.0.0.1:0").fails(t, 2, "not defined: -gateway")
}

func TestGatewayGivesWayToTheApplication(t *testing.T) {
	commands := cli.New(webFarm{t: t}.app())
	commands.Root.AddCommand(&cobra.Command{Use: "gateway", Run: func(cmd *cobra.Command, _ []string) { cmd.Print("its own") }})
	require.Equal(t, "its own", startTree(t, commands.Root, "", "gateway").succeeds(t))

	commands = cli.New(webFarm{t: t}.app())
	commands.Server.Flags().Bool("gateway", false, "its own")
	help := startTree(t, commands.Root, "", "server", "--help").succeeds(t)
	require.Regexp(t, `--gateway +its own`, help)
	require.NotRegexp(t, `--gateway-|--domain`, help)
}

func TestAMemberNotifiesSystemdAfterItsGatewayListens(t *testing.T) {
	dir, err := os.MkdirTemp("", "n") // the path of a socket is short
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	systemd, err := net.ListenPacket("unixgram", filepath.Join(dir, "s"))
	require.NoError(t, err)
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", systemd.LocalAddr().String())
	receive := func(timeout time.Duration) string {
		require.NoError(t, systemd.SetDeadline(time.Now().Add(timeout)))
		message := make([]byte, 64)
		n, _, _ := systemd.ReadFrom(message) // a timeout leaves it empty
		return string(message[:max(n, 0)])
	}
	listening := make(chan struct{})
	release := sync.OnceFunc(func() { close(listening) })
	farm := webFarm{t: t}.app()
	farm.Gateway = &gateway.ServerConfig{Listen: func(ctx context.Context, address string) (net.Listener, error) {
		<-listening
		return new(net.ListenConfig).Listen(ctx, "tcp", address)
	}}
	server := start(t, farm, "", "server", "--listen", "127.0.0.1:0", "--gateway", "127.0.0.1:0", "--data-dir", t.TempDir())
	defer release()
	server.await(t, `kubectl --kubeconfig (\S+) get`)
	require.Empty(t, receive(100*time.Millisecond))
	release()
	require.Equal(t, "READY=1", receive(patience))
	server.stop().succeeds(t)
}

func TestAnApplicationKeepsItsOwnAccessLogFlag(t *testing.T) {
	c := cli.New(webFarm{t: t}.app())
	require.NotPanics(t, func() { c.Gateway.Flags().String("access-log", "", "file") })
}

func TestARouteInAMemberHasOnlyTheGatewaysRole(t *testing.T) {
	f := webFarm{t: t}
	farm := f.app()
	route := func(r *http.Request, c client.Client) (gateway.Target, error) {
		_, err := client.For(c, kind.Secret).List(r.Context(), client.InNamespace(r.URL.Path[1:]))
		return gateway.Target{}, cmp.Or[error](err, &gateway.Error{Code: http.StatusTeapot})
	}
	farm.Config.Parts[2] = gateway.Define(tasks, route).ReadsSubset(kind.Secret, app.Subset{Namespace: "default"})
	server := start(t, farm, "", "server", "--listen", "127.0.0.1:0", "--gateway", "127.0.0.1:0", "--data-dir", t.TempDir())
	url := "http://" + server.await(t, `the gateway listens at (\S+)`)
	f.awaitStatus(url+"/default", http.StatusTeapot)
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(url + "/kube-system")
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusInternalServerError, response.StatusCode)
	server.stop().succeeds(t)
}
