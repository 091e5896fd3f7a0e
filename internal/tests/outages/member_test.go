package outages

import (
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestARestartCutsOnlyTheMembersOwnStreams(t *testing.T) {
	inService(t, direct, func(t *testing.T, s *service) {
		streams := map[*Member]*duplex.Conn{}
		for _, m := range s.members() {
			streams[m] = s.connect(m.Client(), "web")
		}
		for _, restarted := range s.members() {
			restarted.Stop()
			for m, stream := range streams {
				require.Equal(t, m == restarted, echo(stream) != nil, "through %s, after %s has stopped", m.Name, restarted.Name)
			}
			s.Start(restarted)
			streams[restarted] = s.connect(restarted.Client(), "web")
			time.Sleep(10 * time.Second)
		}
		for _, stream := range streams {
			stream.Reset()
		}
		time.Sleep(80 * time.Second)
		require.Equal(t, 1, s.Connections("a"), "idle tunnels close")
	})
}

func TestAFrozenMemberDelaysNoBusyAgent(t *testing.T) {
	inService(t, direct, func(t *testing.T, s *service) {
		s.connect(s.X.Client(), "web")
		stream := s.connect(s.Z.Client(), "web")
		s.Freeze("x")
		s.requireServed(s.Z.Client(), 45*time.Second, 0)
		require.NoError(t, echo(stream))
	})
}

func TestAnIdleAgentIsReachedWhenItsMemberFreezes(t *testing.T) {
	for _, top := range []topology{direct, balanced} {
		inService(t, top, func(_ *testing.T, s *service) {
			s.Freeze("x")
			s.requireServed(s.Z.Client(), 25*time.Second, 3*time.Second)
		})
	}
}

func TestAnIdleAgentIsReachedWhenItsMemberIsCutOff(t *testing.T) {
	for _, top := range []topology{direct, balanced} {
		inService(t, top, func(_ *testing.T, s *service) {
			s.Isolate("x")
			s.requireServed(s.Z.Client(), 20*time.Second, 5*time.Second)
		})
	}
}

func TestARelayingMemberFreezes(t *testing.T) {
	inService(t, sticky, func(t *testing.T, s *service) {
		kept := s.connect(s.Z.Client(), "web")
		s.requireServed(s.Z.Client(), 10*time.Second, 0)
		require.Equal(t, 2, s.Connections("a"), "only x has a tunnel")
		s.Freeze("x")
		time.AfterFunc(2500*time.Millisecond, func() { s.backend.Store(1) })
		s.requireServed(s.Z.Client(), time.Second, 5*time.Second)
		require.ErrorContains(t, echo(kept), "broke", "a gateway must not send further requests over it")
		s.requireServed(s.Z.Client(), 20*time.Second, 0)
	})
}

func TestAnElectionOpensNoTunnel(t *testing.T) {
	inService(t, direct, func(t *testing.T, s *service) {
		members, err := s.X.Members(t.Context())
		require.NoError(t, err)
		leader := slices.IndexFunc(members, func(m controlplane.Member) bool { return m.Leader })
		m := machines.New()
		m.Name = "b"
		s.AddAgent(agent.Config{
			Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: serveEchoes}},
			Servers: []string{"https://" + s.members()[(leader+1)%3].Address}, Dial: s.Dialer("b"),
		})
		time.Sleep(time.Second)
		s.run("second", agent.Needs{Agent: "b"})
		s.Freeze(members[leader].Name)
		time.Sleep(3 * time.Second)
		require.Equal(t, 1, s.Connections("b"))
		s.Freeze(members[(leader+1)%3].Name)
		time.Sleep(3 * time.Second)
		require.Equal(t, 3, s.Connections("b"), "the silence of its own member does")
	})
}

func TestASlowLinkKeepsItsStreams(t *testing.T) {
	inService(t, direct, func(t *testing.T, s *service) {
		stream := s.connect(s.Z.Client(), "web")
		s.Silence(func(a, b string) bool { return a == "a" && b == "z" })
		s.requireServed(s.Z.Client(), 8*time.Second, 3*time.Second)
		s.Silence(nil)
		s.requireServed(s.Z.Client(), 8*time.Second, time.Second)
		require.NoError(t, echo(stream))
	})
}

func TestTheLimitsOnStreamsHoldAcrossTunnels(t *testing.T) {
	inService(t, direct, func(t *testing.T, s *service) {
		for i := range streamlimit.PerUser {
			s.connect(s.members()[i%3].ClientFor(plainUser), "web")
		}
		_, err := s.tryDial(s.Z.ClientFor(plainUser), "web")
		require.True(t, apierrors.IsTooManyRequests(err), "%v", err)
		s.connect(s.Z.Client(), "web")
	})
}

func TestAStoppingMemberDrainsItsGateways(t *testing.T) {
	inService(t, direct, func(t *testing.T, s *service) {
		gateway, query := s.remote(s.Z, gatewayUser), url.Values{"port": {"echo"}, agentapi.DialRepeatsParameter: {"true"}}
		var told atomic.Int32
		busy, err := s.dialWith(duplex.Dialer{Draining: func() { told.Add(1) }}, gateway, "web", query)
		require.NoError(t, err)
		require.NoError(t, echo(busy))
		upgraded, err := s.dialWith(duplex.Dialer{}, gateway, "web", query)
		require.NoError(t, err)
		upgraded.MarkLongLived()

		go s.Z.Stop()
		time.Sleep(5 * time.Second)
		require.EqualValues(t, 1, told.Load())
		require.NoError(t, echo(busy))
		_, err = s.dialWith(duplex.Dialer{}, gateway, "web", query)
		require.ErrorContains(t, err, "is stopping")
		require.NoError(t, busy.Close())
		time.Sleep(time.Second)
		require.ErrorContains(t, echo(upgraded), "broke")
		time.Sleep(15 * time.Second) // for Stop to return
	})
}
