package outages

import (
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

var outage = flag.Duration("outage", 90*time.Second, "virtual time without a quorum")

func TestStreamsOutlastTheQuorum(t *testing.T) {
	for _, top := range []topology{direct, balanced, listening} {
		inService(t, top, func(t *testing.T, s *service) {
			gateway := s.remote(s.Z, gatewayUser)
			stream := s.connect(gateway, "web")
			s.X.Stop()
			s.Y.Stop()
			s.requireServed(gateway, 10*time.Second, 3*time.Second)
			time.Sleep(*outage)
			require.NoError(t, echo(stream))
			s.requireServed(gateway, time.Second, 0)

			s.Start(s.X, s.Y)
			time.Sleep(30 * time.Second)
			require.NoError(t, echo(stream))
			s.connect(s.Z.ClientFor(plainUser), "web")
		})
	}
}

func TestAnIdleAgentIsReachedWithoutAQuorum(t *testing.T) {
	for top, idle := range map[topology]time.Duration{direct: 10 * time.Minute, balanced: 0} {
		inService(t, top, func(t *testing.T, s *service) {
			time.Sleep(idle)
			require.Equal(t, 1, s.Connections("a"))
			s.Freeze("x", "y")
			s.requireServed(s.Z.Client(), 10*time.Second, 5*time.Second)
			time.Sleep(*outage)
			s.requireServed(s.Z.Client(), time.Second, 0)
		})
	}
}

func TestEveryMemberServesWithoutAQuorum(t *testing.T) {
	inService(t, direct, func(_ *testing.T, s *service) {
		s.Silence(func(a, b string) bool { return a != "a" && b != "a" })
		for _, m := range s.members() {
			s.requireServed(m.Client(), 10*time.Second, 5*time.Second)
		}
	})
}

func TestWhatNeedsAQuorum(t *testing.T) {
	inService(t, direct, func(t *testing.T, s *service) {
		s.run("asleep", agent.Needs{SleepAfter: 10 * time.Second})
		s.run("movable", agent.Needs{})
		s.run("exclusive", agent.Needs{Policy: agent.Policy{OnLost: agent.Exclusive}})
		time.Sleep(15 * time.Second)
		gateway, bob, stranger := s.Z.Client(), s.remote(s.Z, plainUser), s.remote(s.Z, authn.User{Name: "eve", Groups: gatewayUser.Groups})
		byName, bySet, bobs := s.connect(gateway, "movable"), s.connect(gateway, "movable", "pool"), s.connect(bob, "web")
		s.Freeze("x", "y")

		s.requireNoQuorum(gateway, "asleep", "cannot wake")
		s.requireNoQuorum(gateway, "unknown", "has no quorum")
		s.requireNoQuorum(bob, "web", "serves only the dials of gateways")
		_, err := s.tryDial(stranger, "web")
		require.True(t, apierrors.IsForbidden(err), "%v", err)
		_, err = gateway.Do(t.Context(), &client.Request{
			Verb: client.Create, Kind: apps.Kind(), Namespace: "default", Name: "web", Subresource: "exec",
			Call: &kind.Call{Input: strings.NewReader("")},
		})
		require.ErrorContains(t, err, "has no quorum")
		s.connect(gateway, "exclusive")
		require.ErrorContains(t, echo(bobs), "broke")
		require.NoError(t, echo(byName))

		time.Sleep(45 * time.Second)
		s.requireNoQuorum(gateway, "exclusive", "the unit is not running")
		s.requireNoQuorum(gateway, "movable", "may have been moved")
		require.ErrorContains(t, echo(byName), "may have been moved")
		require.NoError(t, echo(bySet))
		s.connect(gateway, "movable", "pool")
	})
}

func TestARevocationReachesAnIsolatedMembersStreams(t *testing.T) {
	for _, top := range []topology{direct, balanced, listening} {
		inService(t, top, func(t *testing.T, s *service) {
			gateway := s.remote(s.X, gatewayUser)
			stream := s.connect(gateway, "web")
			s.Isolate("x")
			time.Sleep(5 * time.Second)
			require.NoError(t, s.Z.Revoke(t.Context(), gatewayUser.Name))
			time.Sleep(15 * time.Second)
			require.ErrorContains(t, echo(stream), "broke")
			s.requireNoQuorum(gateway, "web", "Machine a has one")
		})
	}
}

func TestAQuorumElsewhereEndsStaleStreams(t *testing.T) {
	inService(t, direct, func(t *testing.T, s *service) {
		s.Freeze("x", "y")
		time.Sleep(time.Minute)
		stream := s.connect(s.Z.Client(), "web")
		s.Isolate("z")
		time.Sleep(30 * time.Second)
		require.ErrorContains(t, echo(stream), "Machine a has one")
	})
}

func TestServeWithoutQuorum(t *testing.T) {
	for _, limit := range []time.Duration{-1, time.Minute} {
		inService(t, direct, func(t *testing.T, s *service) {
			stream := s.connect(s.Z.Client(), "web")
			s.Freeze("x", "y")
			time.Sleep(limit)
			require.NoError(t, echo(stream))
			time.Sleep(10 * time.Second)
			require.ErrorContains(t, echo(stream), "Agents.ServeWithoutQuorum")
			s.requireNoQuorum(s.Z.Client(), "web", "Agents.ServeWithoutQuorum")
		}, func(a *controlplane.Agents) { a.ServeWithoutQuorum = limit })
	}
}
