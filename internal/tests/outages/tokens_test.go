package outages

import (
	"context"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
)

// tokenAgent adds an agent that uses one member. run starts a unit there, and returns its token.
func (s *service) tokenAgent(m *Member) (run func(name string, policy agent.LossPolicy) string) {
	tokens, machine := make(chan string, 10), machines.New()
	machine.Name = "b"
	runner := agent.Runner[*app]{Kind: apps, Run: func(ctx context.Context, t *agent.Task[*app]) error {
		token, err := t.Token("files")
		tokens <- token
		<-ctx.Done()
		return err
	}}
	s.AddAgent(agent.Config{
		Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{runner}, Servers: []string{"https://" + m.Address},
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return s.dial(ctx, "b", m.Address) },
	})
	time.Sleep(time.Second)
	return func(name string, policy agent.LossPolicy) string {
		a := &app{Spec: agent.Needs{Agent: "b", Tokens: []string{"files"}, Policy: agent.Policy{OnLost: policy}}}
		a.Namespace, a.Name = "default", name
		_, err := client.For(m.Client(), apps).Create(s.t.Context(), a)
		require.NoError(s.t, err)
		return <-tokens
	}
}

func (m *Member) verify(token string) error {
	_, err := m.self.AuthenticateUnit(&http.Request{Header: http.Header{"Authorization": {"Bearer " + token}}}, "files")
	return err
}

func TestUnitTokensOutlastTheQuorum(t *testing.T) {
	limit := *outage + time.Minute
	inService(t, direct, func(t *testing.T, s *service) {
		run := s.tokenAgent(s.X)
		movable, exclusive, deleted := run("movable", agent.Move), run("exclusive", agent.Exclusive), run("deleted", agent.Move)
		staying := run("staying", agent.Stay)
		require.NoError(t, client.For(s.X.Client(), apps).Delete(t.Context(), "default", "deleted"))
		time.Sleep(time.Second)
		s.Freeze("x", "y")
		require.NoError(t, s.Z.verify(exclusive))
		for began := time.Now(); time.Since(began) < *outage; time.Sleep(time.Second) {
			require.NoError(t, s.Z.verify(staying))
			if time.Since(began) < 35*time.Second {
				require.NoError(t, s.Z.verify(movable))
			}
		}
		require.ErrorContains(t, s.Z.verify(movable), "may have been moved")
		require.True(t, apierrors.IsServiceUnavailable(s.Z.verify(movable)))
		require.ErrorIs(t, s.Z.verify(deleted), authn.ErrInvalid)
		require.ErrorContains(t, s.Z.verify(exclusive), "may have expired")
		time.Sleep(90 * time.Second)
		require.ErrorContains(t, s.Z.verify(staying), "ServeWithoutQuorum")
		s.Silence(nil)
		time.Sleep(30 * time.Second)
		require.NoError(t, s.Z.verify(movable))
	}, func(a *controlplane.Agents) { a.ServeWithoutQuorum = limit })
}

// The first token of the cluster also has a new key.
func TestUnitTokensAreNotRejectedByAMemberThatIsBehind(t *testing.T) {
	inService(t, direct, func(t *testing.T, s *service) {
		behind := s.idleMember()
		others := slices.DeleteFunc(s.members(), func(m *Member) bool { return m == behind })
		run := s.tokenAgent(others[0])
		for _, name := range []string{"first", "second"} {
			s.Isolate(behind.Name)
			token := run(name, agent.Move)
			time.AfterFunc(10*time.Millisecond, func() { s.Silence(nil) })
			require.NoError(t, behind.verify(token))
			time.Sleep(time.Second)
		}
		s.Isolate(behind.Name)
		token := run("third", agent.Move)
		time.Sleep(20 * time.Second)
		require.True(t, apierrors.IsServiceUnavailable(behind.verify(token)))
	})
}

// idleMember returns a member that neither leads the store nor runs the scheduler.
func (s *service) idleMember() *Member {
	return s.members()[slices.IndexFunc(s.members(), func(m *Member) bool {
		st, err := m.Store(s.t.Context())
		require.NoError(s.t, err)
		status, err := st.Status(s.t.Context())
		require.NoError(s.t, err)
		_, err = m.Targets(s.t.Context())
		return err != nil && !status.Leader
	})]
}
