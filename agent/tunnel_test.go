package agent_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/conn/tunnel"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestTunnelsOutlastABalancerRestartAndAMember(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, (*site).byToken)
		a := s.joinFromNAT("a", nil)
		s.backend.Store(1)
		s.joinFromNAT("b", nil)
		s.requireLog("a", 0, 1, 2)
		s.requireLog("b", 0, 1, 2)

		s.setCut(true, "balancer")
		pass(time.Second)
		s.setCut(false, "balancer")
		start := time.Now()
		_, err := client.For(a.Client(), machines).Get(t.Context(), "", "a")
		require.NoError(t, err)
		require.Less(t, time.Since(start), time.Second, "it does not wait for private addresses")
		s.requireLog("a", 0, 1, 2)

		require.NoError(t, s.stops[1]())
		pass(5 * time.Second)
		s.requireLog("a", 0, 2)
		s.requireLog("b", 0, 2)
	})
}

func TestATunnelLeavesAnIsolatedMember(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, (*site).byMemberConfig)
		s.joinFromNAT("a", nil)
		s.requireLog("a", 0, 1, 2)
		s.backend.Store(1)
		s.setCut(true, "x>y", "x>z", "y>x", "z>x")
		pass(25 * time.Second)
		s.requireLog("a", 1, 2)
	})
}

// endlessLog responds with nothing until the request is canceled.
func endlessLog(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).Flush()
	<-r.Context().Done()
}

func TestABrokenLogIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 1, func(_ *site, _ int, cfg *controlplane.Config) { cfg.Agents[0].Timeout = 2 * time.Minute })
		a := s.joinFromNAT("a", http.HandlerFunc(endlessLog))
		s.joinFromNAT("b", http.HandlerFunc(endlessLog))
		remote := client.For(s.remote(authn.System("admin")), vms)
		breaks := func(name string, within time.Duration, cause func()) {
			t.Helper()
			log, err := remote.Stream(t.Context(), "default", name, "log", nil)
			require.NoError(t, err)
			defer func() { _ = log.Close() }()
			cause()
			start := time.Now()
			_, err = io.ReadAll(log)
			require.Error(t, err)
			require.LessOrEqual(t, time.Since(start), within)
		}
		breaks("a", 30*time.Second, func() { s.epoch.Add(1) })
		breaks("a", 0, func() { require.NoError(t, a.stop()) })
		breaks("b", 0, func() { require.NoError(t, s.cp.Revoke(t.Context(), "system:agent:machines.example.com:b")) })
		_, err := s.log("b")
		require.True(t, apierrors.IsServiceUnavailable(err), "%v", err)
	})
}

func TestSlowReadersLoseNothingAndDelayNobody(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, (*site).byMemberConfig)
		want := bytes.Repeat([]byte("0123456789"), 200_000)
		var finished atomic.Int32
		s.joinFromNAT("a", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(want)
			finished.Add(1)
		}))
		var stalled []io.ReadCloser
		for range 3 {
			log, err := client.For(s.cp.Client(), vms).Stream(t.Context(), "default", "a", "log", nil)
			require.NoError(t, err)
			stalled = append(stalled, log)
		}
		pass(timeout + 5*time.Second)
		require.Zero(t, finished.Load(), "buffers are bounded")
		require.True(t, agent.Ready(s.machine("a")))
		text, err := s.log("a")
		require.NoError(t, err)
		require.Equal(t, len(want), len(text))

		_, err = io.CopyN(io.Discard, stalled[0], 1_500_000)
		require.NoError(t, err)
		pass(10 * time.Second) // the handler has returned, and the rest is on its way
		rest, err := io.ReadAll(stalled[0])
		require.NoError(t, err)
		require.True(t, bytes.Equal(want[1_500_000:], rest))
		for _, log := range stalled {
			require.NoError(t, log.Close())
		}
		pass(10 * time.Second)
		require.EqualValues(t, 4, finished.Load(), "a handler learns that its client has left")
	})
}

func TestTunnelsReturnAfterARestart(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		cfg := f.agentConfig("a", t.TempDir(), f.token)
		f.setCut(true, "api")
		f.run(cfg)
		f.addVM("web", "a")
		f.stop()
		pass(time.Minute)
		f.start()
		_, err := f.log("web")
		require.NoError(t, err, "the request waits for the tunnel")
	})
}

// openTunnel opens a tunnel that nothing serves yet.
func (s *site) openTunnel(member int, certs ...tls.Certificate) (net.Conn, error) {
	ctx := s.t.Context()
	k, err := s.cp.Kubeconfig(ctx)
	require.NoError(s.t, err)
	conn, err := s.dialer("test")(ctx, "tcp", privateAddress(member))
	require.NoError(s.t, err)
	cfg := &tls.Config{ServerName: trust.ServerName, RootCAs: trust.PoolOf(trust.ParseCertificates(k.CAData)), Certificates: certs}
	return tunnel.Open(ctx, tls.Client(conn, cfg), &url.URL{Scheme: "https", Host: balancerAddress})
}

// holdTunnel keeps a tunnel to the first member open, and reports whether it was closed.
func (s *site) holdTunnel(cert tls.Certificate) (closed *atomic.Bool) {
	conn, err := s.openTunnel(0, cert)
	require.NoError(s.t, err)
	closed = new(atomic.Bool)
	background(s.t, func(ctx context.Context) error {
		tunnel.NewListener().Serve(ctx, conn)
		closed.Store(true)
		return nil
	})
	synctest.Wait()
	return closed
}

func TestOnlyTheNewestTunnelOfTheCurrentAgentIsUsed(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, (*site).byMemberConfig)
		_, err := s.openTunnel(0)
		require.ErrorContains(t, err, "a tunnel needs a valid client certificate")
		k, err := s.cp.Kubeconfig(t.Context())
		require.NoError(t, err)
		admin, err := tls.X509KeyPair(k.CertData, k.KeyData)
		require.NoError(t, err)
		_, err = s.openTunnel(0, admin)
		require.ErrorContains(t, err, "only agents and nodes")

		a := s.joinFromNAT("a", nil)
		file := filepath.Join(a.dir, "pki", "client.pem")
		cert, err := tls.LoadX509KeyPair(file, file)
		require.NoError(t, err)
		abandoned, err := s.openTunnel(1, cert)
		require.NoError(t, err)
		s.requireLog("a", 0, 1, 2)
		require.NoError(t, abandoned.Close())

		require.NoError(t, a.stop())
		older, newer := s.holdTunnel(cert), s.holdTunnel(cert)
		require.True(t, older.Load())
		pass(timeout + 5*time.Second)
		require.False(t, newer.Load())

		s.rejoin("a", t.TempDir(), s.tokenFor("a"))
		s.requireLog("a", 0, 1)
		pass(15 * time.Second)
		require.True(t, newer.Load(), "its name was taken")
		_, err = s.openTunnel(0, cert)
		require.ErrorContains(t, err, "another agent has joined")
	})
}
