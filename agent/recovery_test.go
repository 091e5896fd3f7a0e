package agent_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

const briefLifetime = 40 * time.Second

func briefCertificates(cfg *controlplane.Config) { cfg.CertificateLifetime = briefLifetime }

// hostWithStayUnit starts the agent a, which runs the job j.
func (f *farm) hostWithStayUnit() *host {
	h := f.host("a")
	f.submit("j", withPolicy(agent.Policy{OnLost: agent.Stay}))
	f.expect("+j@a")
	return h
}

// bootIn is boot with a context for Join.
func (f *farm) bootIn(ctx context.Context, cfg agent.Config) *host {
	a, err := agent.Join(ctx, cfg)
	require.NoError(f.t, err)
	h := &host{Agent: a, cfg: cfg, stop: background(f.t, func(ctx context.Context) error { return errors.Join(a.Run(ctx), a.Close()) })}
	pass(time.Second)
	return h
}

// requireRecovered checks that a is ready and serves the log of j, which has not restarted.
func (f *farm) requireRecovered() {
	f.t.Helper()
	require.True(f.t, agent.Ready(f.machine("a")))
	f.requireState("j", agent.Running, "a")
	require.Contains(f.t, f.output(nil), "begin")
	f.expect()
}

func TestRecoveryFromExpiryWhileRunning(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.hostWithStayUnit()
		f.setCut(true, "a")
		pass(2 * briefLifetime)
		f.setCut(false, "a")
		pass(20 * time.Second)
		f.requireRecovered()

		f.stop() // after its restart, the name is in use for one timeout
		pass(2 * briefLifetime)
		f.start()
		pass(3 * timeout)
		f.requireRecovered()
		require.NoError(t, h.stop())
	}, briefCertificates)
}

func TestRecoveryAfterAnOfflineStart(t *testing.T) {
	testenv.Long(t)
	for _, corrupt := range []string{"servers", "client.pem", "server.pem", "ca.crt"} {
		t.Run(corrupt, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				h := f.hostWithStayUnit()
				f.crash(h)
				pass(2 * briefLifetime)
				require.NoError(t, os.WriteFile(filepath.Join(h.cfg.DataDir, "pki", corrupt), nil, 0o600))
				f.boot(h.cfg)
				f.expect("-j@a", "+j@a")
				f.setCut(false, "a")
				pass(20 * time.Second)
				f.requireRecovered()
			}, briefCertificates)
		})
	}
}

func TestRecoveryWaitsForAValidToken(t *testing.T) {
	testenv.Long(t)
	for token, want := range map[string]string{"": "AgentToken", "abcdef.0123456789abcdef": "does not accept the token"} {
		inFarm(t, func(t *testing.T, f *farm) {
			h := f.hostWithStayUnit()
			require.NoError(t, h.stop())
			pass(2 * briefLifetime)
			core, logs := observer.New(zap.WarnLevel)
			cfg := h.cfg
			cfg.Token, cfg.Logger = token, zap.New(core)
			ctx, joined := nodebootstrap.WithRetries(t.Context())
			waiting := f.bootIn(ctx, cfg)
			pass(timeout)
			f.expect("-j@a", "+j@a")
			require.Empty(t, joined)
			require.Regexp(t, "was valid until .*"+want,
				logs.FilterField(zap.String("component", "getting a certificate")).All()[0].ContextMap())
			require.NoError(t, waiting.stop())

			f.bootIn(ctx, h.cfg)
			require.Len(t, joined, 1)
			f.expect("-j@a", "+j@a")
			f.requireRecovered()
		}, briefCertificates)
	}
}

func TestRecoveryNeverUndoesARevocation(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.hostWithStayUnit()
		f.setCut(true, "a")
		require.NoError(t, f.cp.Revoke(t.Context(), "system:agent:machines.example.com:a"))
		pass(2 * briefLifetime)
		f.setCut(false, "a")
		pass(timeout)
		require.ErrorIs(t, h.stop(), agent.ErrRevoked)
		h.cfg.Token = ""
		require.ErrorIs(t, f.boot(h.cfg).stop(), agent.ErrRevoked)
		f.expect("-j@a")
	}, briefCertificates)
}

func TestRecoveryFromWrongClocks(t *testing.T) {
	testenv.Long(t)
	const year = 365 * 24 * time.Hour
	for _, wrong := range []time.Duration{-5 * time.Hour, -30 * year, 60 * year} { // a bubble begins in 2000
		t.Run(wrong.String(), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var skew atomic.Int64
				skew.Store(int64(wrong))
				ctx := agentapi.WithClockSkew(t.Context(), func() time.Duration { return time.Duration(skew.Load()) })
				first, err := agent.Join(ctx, f.agentConfig("b", t.TempDir(), f.token))
				require.NoError(t, err)
				require.NoError(t, first.Close())

				h := f.hostWithStayUnit()
				f.stop()
				require.NoError(t, h.stop())
				h.cfg.Token = "" // so it must renew in time
				f.bootIn(ctx, h.cfg)
				f.expect("-j@a", "+j@a")
				f.start()
				pass(2 * briefLifetime)
				f.requireRecovered()
				skew.Store(0)
				pass(briefLifetime)
				f.requireRecovered()
			}, briefCertificates)
		})
	}
}

func TestRecoveryOfAFirstJoin(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a")
		f.crash(h)
		time.AfterFunc(3*time.Second, func() { f.setCut(false, "a") })
		h.cfg.DataDir, h.cfg.Token = t.TempDir(), f.tokenFor("a") // first no server responds, and then the name is in use
		ctx, joined := nodebootstrap.WithRetries(t.Context())
		f.bootIn(ctx, h.cfg)
		require.Equal(t, "https://"+apiAddress, <-joined)
		require.True(t, agent.Ready(f.machine("a")))

		_, err := agent.Join(ctx, f.agentConfig("b", t.TempDir(), "abcdef.0123456789abcdef"))
		require.ErrorContains(t, err, "does not accept the token", "waiting would not help")
	})
}

func TestRecoveryWithoutARouteToTheServer(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "")
	t.Setenv("https_proxy", "")
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.hostWithStayUnit()
		f.crash(h)
		h.cfg.Handler, h.cfg.Servers = http.NotFoundHandler(), []string{"https://127.0.0.1:99999"} // no socket can have this port
		f.boot(h.cfg)
		f.expect("-j@a", "+j@a")
	})
}

func TestOfflineStartHasTheLatestUnit(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			f.record(fmt.Sprint(t.Unit.Status.Port, " ", t.Unit.Labels["tenant"]))
			_ = t.UpdateStatus(ctx, func(j *job) { j.Status.Port = 80 })
			<-ctx.Done()
			return nil
		}}))
		f.submit("j", withPolicy(agent.Policy{OnLost: agent.Stay}))
		_, err := f.jobs().Mutate(t.Context(), "default", "j", func(j *job) error {
			j.Labels = map[string]string{"tenant": "acme"}
			return nil
		})
		require.NoError(t, err)
		pass(time.Second)
		f.crash(h)
		f.boot(h.cfg)
		f.expect("0 ", "80 acme")
	})
}

func TestAgentsFollowReplacedMembers(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newSite(t, 1, (*site).byToken), t.Context()
		a := s.join("a")
		for i := 1; i <= 2; i++ {
			cfg := s.config(privateAddress(i))
			s.byToken(i, &cfg)
			cp, err := controlplane.New(cfg)
			require.NoError(t, err)
			background(t, cp.Run)
			require.NoError(t, cp.Ready(ctx))
			s.planes, s.cp = append(s.planes, cp), cp
		}
		require.ErrorContains(t, s.cp.CheckStop(ctx, store.FirstMember), "may not know the other members")
		members, err := s.cp.Members(ctx)
		require.NoError(t, err)
		for _, m := range members {
			require.Equal(t, m.Name != store.FirstMember, m.SafeToStop, m.Name)
		}
		pass(4 * time.Second)
		known, err := os.ReadFile(filepath.Join(a.dir, "pki", "servers"))
		require.NoError(t, err)
		require.Contains(t, string(known), privateAddress(2))

		began := time.Now()
		require.NoError(t, s.cp.RemoveMember(ctx, store.FirstMember))
		require.Greater(t, time.Since(began), 40*time.Second, "agents of earlier releases only poll")
		pass(2 * timeout)
		require.True(t, agent.Ready(s.machine("a")))
	})
}
