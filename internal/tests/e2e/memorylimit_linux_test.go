package e2e_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var (
	hostileTime     = flag.Duration("hostile.time", 15*time.Second, "how long TestHostileTenants lasts at least")
	hostileProfiles = flag.String("hostile.profiles", "", "a directory in which TestHostileTenants saves profiles and metrics every few seconds")
)

const (
	hostileLimit = 512 << 20

	// limitedDirVariable makes the test binary the control plane of TestHostileTenants, with that DataDir.
	limitedDirVariable = "KEELSON_TEST_LIMITED"

	// patience is how long the test waits for a request of the administrator, and for each fault that has yet to happen.
	patience = time.Minute
)

// TestHostileTenants runs a control plane with default settings in a cgroup of 512 MiB, while tenants fill and churn the store, send the
// worst bodies, and leave watches, lists and connections unread. It must not be killed, must serve its administrator throughout, and must
// start again under the same limit.
func TestHostileTenants(t *testing.T) {
	if dir := os.Getenv(limitedDirVariable); dir != "" {
		runLimited(t, dir)
		return
	}
	testenv.Long(t)
	cgroup, dir := newMemoryCgroup(t, hostileLimit), t.TempDir()
	plane := startLimited(t, cgroup, dir)
	tenants := newHostileTenants(t, plane)

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	if *hostileProfiles != "" {
		running.Go(func() { plane.saveProfiles(ctx, *hostileProfiles) })
	}
	var slowest timing
	rounds := 0
	serveAdministrator := func(least time.Duration, done func() bool) {
		for begun, reported := time.Now(), time.Now(); time.Since(begun) < least || !done(); rounds++ {
			require.Less(t, time.Since(begun), least+3*patience, "never happened: %q; outcomes: %v", tenants.missing(), tenants)
			err := plane.administer(ctx, rounds, &slowest)
			rungroup.Sleep(ctx, 200*time.Millisecond)
			require.NoError(t, err, "after %s, with %d kills; outcomes: %v", time.Since(begun), cgroup.kills(), tenants)
			if time.Since(reported) > patience/2 {
				t.Logf("peak %d MiB; slowest: %v; yet to happen: %q", plane.peak()>>20, slowest, tenants.missing())
				reported = time.Now()
			}
		}
	}
	tenants.fill(ctx, &running)
	serveAdministrator(0, func() bool { return tenants.happened("store large 507") })
	begun := time.Now()
	tenants.attack(ctx, &running)
	serveAdministrator(*hostileTime, func() bool { return len(tenants.missing()) == 0 })
	metrics := plane.must(t, http.MethodGet, "/metrics", "")
	require.Regexp(t, `keelson_client_limit_hits_total{limit="watches"} [1-9]`, metrics)
	t.Logf("%s: peak resident memory %d MiB; the slowest request in the administrator's %d rounds: %v",
		time.Since(begun).Round(time.Second), plane.peak()>>20, rounds, slowest)
	t.Log(tenants)
	require.Zero(t, cgroup.kills())

	plane.kill() // in the midst of it, so that the next start has a log to replay
	stop()
	running.Wait()
	plane = startLimited(t, cgroup, dir)
	require.Contains(t, plane.must(t, http.MethodGet, heartbeat, ""), fmt.Sprintf(`"holderIdentity":"%d"`, rounds-1))
	for _, path := range []string{"/api/v1/configmaps", "/apis/example.com/v1/blobs"} {
		require.Contains(t, plane.must(t, http.MethodGet, path, ""), `"name":"stored-`, "what was accepted can be listed")
	}
	plane.must(t, http.MethodDelete, "/api/v1/namespaces/large/configmaps", "")
	plane.must(t, http.MethodDelete, "/apis/example.com/v1/namespaces/complex/blobs", "")
	plane.eventually(t, plane.admin, http.MethodPost, "/api/v1/namespaces/default/configmaps", `{"metadata":{"name":"afterwards"}}`)
	t.Logf("after the restart: peak resident memory %d MiB", plane.peak()>>20)
	require.Zero(t, cgroup.kills())
}

// runLimited is an application that follows the manual. It sends its kubeconfig to descriptor 3, and runs until its input is closed.
func runLimited(t *testing.T, dir string) {
	debug.SetMemoryLimit(keelson.SoftMemoryLimit())
	tokens := map[string]authn.User{}
	for _, name := range hostileNames() {
		tokens[name] = authn.User{Name: name}
	}
	log, err := zap.NewProduction(zap.IncreaseLevel(zap.WarnLevel))
	require.NoError(t, err)
	cluster := start(t, keelson.Config{DataDir: dir, Listen: "127.0.0.1:0", Tokens: tokens, Logger: log})
	cfg, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	require.NoError(t, json.NewEncoder(os.NewFile(3, "kubeconfig")).Encode(limitedAccess(cfg)))
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func limitedAccess(cfg https.Kubeconfig) [4][]byte {
	return [4][]byte{[]byte(cfg.Server), cfg.CAData, cfg.CertData, cfg.KeyData}
}

// limitedPlane is the process of runLimited.
type limitedPlane struct {
	url   string
	roots *x509.CertPool
	admin *caller
	pid   int
	kill  func()
}

func startLimited(t *testing.T, cgroup memoryCgroup, dir string) *limitedPlane {
	self, err := os.Executable()
	require.NoError(t, err)
	args := cgroup.command(self, "-test.run=^TestHostileTenants$")
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "GOGC=") || strings.HasPrefix(v, "GOMEMLIMIT=") })
	cmd.Env = append(cmd.Env, limitedDirVariable+"="+dir)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()
	received, sent, err := os.Pipe()
	require.NoError(t, err)
	defer received.Close()
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = log, log, []*os.File{sent}
	_, err = cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	require.NoError(t, sent.Close())
	p := &limitedPlane{roots: x509.NewCertPool(), pid: cmd.Process.Pid, kill: sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})}
	t.Cleanup(func() {
		p.kill()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("the end of the control plane's log:\n%s", text[max(0, len(text)-4<<10):])
		}
	})
	var access [4][]byte
	err = json.NewDecoder(received).Decode(&access)
	require.NoError(t, err, "the control plane did not start; %d kills", cgroup.kills())
	require.True(t, p.roots.AppendCertsFromPEM(access[1]))
	certificate, err := tls.X509KeyPair(access[2], access[3])
	require.NoError(t, err)
	p.url = string(access[0])
	p.admin = p.caller(t, "", true)
	p.admin.transport.TLSClientConfig.Certificates = []tls.Certificate{certificate}
	// From the flood's address, a new connection is safe for only a second, which a busy machine can exceed.
	p.admin.transport.DialContext = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).DialContext
	return p
}

// peak returns the largest resident memory so far. The cgroup's own peak includes the page cache, which always fills it.
func (p *limitedPlane) peak() int64 {
	return numberInFile(fmt.Sprintf("/proc/%d/status", p.pid), "VmHWM:") << 10
}

const heartbeat = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/administrator"

// timing is how long a request took.
type timing struct {
	path string
	took time.Duration
}

func (s *timing) keepSlowest(path string, begun time.Time) {
	if took := time.Since(begun).Round(time.Millisecond); took > s.took {
		*s = timing{path, took}
	}
}

func (s timing) String() string { return fmt.Sprint(s.took, " for ", s.path) }

// administer probes the control plane, renews a Lease, lists and watches, on new connections. No request is repeated.
func (p *limitedPlane) administer(ctx context.Context, round int, slowest *timing) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	admin, prober := p.admin.fresh(), p.admin.fresh()
	prober.transport.TLSClientConfig.Certificates = nil
	defer admin.transport.CloseIdleConnections()
	defer prober.transport.CloseIdleConnections()
	for _, r := range []struct {
		caller             *caller
		method, path, body string
	}{
		{prober, http.MethodGet, "/livez", ""},
		{prober, http.MethodGet, "/readyz", ""},
		{admin, http.MethodPatch, heartbeat, fmt.Sprintf(`{"spec":{"holderIdentity":"%d"}}`, round)},
		{admin, http.MethodGet, "/api/v1/namespaces/large/configmaps?limit=1", ""},
	} {
		begun := time.Now()
		if _, err := r.caller.succeed(ctx, r.method, r.path, r.body); err != nil {
			return err
		}
		slowest.keepSlowest(r.path, begun)
	}
	const watch = "/api/v1/namespaces?watch=true"
	defer slowest.keepSlowest(watch, time.Now())
	resp, err := admin.send(ctx, http.MethodGet, watch, nil, "")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var event struct{ Type string }
	if err := json.NewDecoder(resp.Body).Decode(&event); err != nil || event.Type != "ADDED" {
		return fmt.Errorf("watch: %s, event %q: %w", resp.Status, event.Type, err)
	}
	return nil
}

// must sends a request as the administrator, and returns the response's body.
func (p *limitedPlane) must(t *testing.T, method, path, body string) string {
	t.Helper()
	text, err := p.admin.succeed(t.Context(), method, path, body)
	require.NoError(t, err)
	return text
}

// eventually repeats a request until it succeeds.
func (p *limitedPlane) eventually(t *testing.T, c *caller, method, path, body string) string {
	t.Helper()
	for begun := time.Now(); ; rungroup.Sleep(t.Context(), 100*time.Millisecond) {
		text, err := c.succeed(t.Context(), method, path, body)
		if err == nil {
			return text
		}
		require.Less(t, time.Since(begun), patience, "%v", err)
	}
}

func (p *limitedPlane) saveProfiles(ctx context.Context, dir string) {
	for i := 0; rungroup.Sleep(ctx, 3*time.Second); i++ {
		for name, path := range map[string]string{"heap": "/debug/pprof/heap", "goroutine": "/debug/pprof/goroutine?debug=1", "metrics": "/metrics"} {
			if profile, err := p.admin.succeed(ctx, http.MethodGet, path, ""); err == nil {
				_ = os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s%03d", name, i)), []byte(profile), 0o600)
			}
		}
	}
}

// caller sends requests with one credential, over connections of its own.
type caller struct {
	url, token string
	transport  *http.Transport
}

func (p *limitedPlane) caller(t *testing.T, token string, http2 bool) *caller {
	c := &caller{url: p.url, token: token, transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: p.roots}, ForceAttemptHTTP2: http2, DisableCompression: true, MaxIdleConnsPerHost: 50,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
	}}
	t.Cleanup(c.transport.CloseIdleConnections)
	return c
}

func (c *caller) fresh() *caller {
	return &caller{url: c.url, token: c.token, transport: c.transport.Clone()}
}

func (c *caller) send(ctx context.Context, method, path string, header http.Header, body string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	for name, values := range header {
		req.Header[name] = values
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	return c.transport.RoundTrip(req)
}

// succeed returns the body of a response, or an error unless its status is 2xx.
func (c *caller) succeed(ctx context.Context, method, path, body string) (string, error) {
	resp, err := c.send(ctx, method, path, nil, body)
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", method, path, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %.500s", method, path, resp.Status, text)
	}
	return string(text), err
}
