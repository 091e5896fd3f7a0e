package agent_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// tokenSite has the agent a, which runs the job j with tokens for the audiences db and files.
type tokenSite struct {
	*agenttest.Fleet
	t        *testing.T
	self     controlplane.Self
	a        *agenttest.Agent
	latest   atomic.Pointer[task]
	requests atomic.Int32 // for tokens
	denied   atomic.Bool  // those requests are denied
}

func withTokens(t *testing.T, needs agent.Needs, test func(*testing.T, *tokenSite)) {
	synctest.Test(t, func(t *testing.T) {
		s, cfg := &tokenSite{t: t}, farmConfig()
		cfg.Self, cfg.Authorizers, cfg.Tokens = &s.self, []authz.Authorizer{s}, map[string]authn.User{"static": {Name: "bob"}}
		s.Fleet = agenttest.New(t, cfg)
		s.a = s.addAgent("a")
		s.submit(needs)
		test(t, s)
	})
}

func (s *tokenSite) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	if a.Subresource != agentapi.TokensSubresource {
		return authz.Decision{}, nil
	}
	s.requests.Add(1)
	return authz.Decision{Denied: s.denied.Load()}, nil
}

func (s *tokenSite) addAgent(name string) *agenttest.Agent {
	m, runner := machines.New(), agent.Runner[*job]{Kind: jobs}
	m.Name = name
	runner.Prepare = func(_ context.Context, t *task) error {
		_, err := t.Token("files")
		return err
	}
	runner.Run = func(ctx context.Context, t *task) error {
		s.latest.Store(t)
		<-ctx.Done()
		time.Sleep(5 * time.Second)
		return nil
	}
	return s.AddAgent(agent.Config{Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{runner}})
}

func (s *tokenSite) jobs() client.Typed[*job] { return client.For(s.Client(), jobs) }

func (s *tokenSite) submit(needs agent.Needs) {
	needs.Tokens = []string{"files", "db"}
	_, err := s.jobs().Create(s.t.Context(), newJob("j", jobSpec{Needs: needs}))
	require.NoError(s.t, err)
	s.awaitStart(1)
}

func (s *tokenSite) await(cond func(agent.UnitStatus) bool) {
	agenttest.WaitFor(s.Fleet, jobs, "default", "j", func(j *job) bool { return cond(j.Status.UnitStatus) })
}

func (s *tokenSite) awaitStart(number int32) {
	s.await(func(now agent.UnitStatus) bool { return now.Available() && now.Starts == number })
	s.Advance(time.Second)
}

func (s *tokenSite) evict() {
	_, err := s.jobs().MutateStatus(s.t.Context(), "default", "j", func(j *job) error {
		j.Status.Phase = agent.Stopping
		return nil
	})
	require.NoError(s.t, err)
}

// token returns the latest run's token for files.
func (s *tokenSite) token() string {
	s.t.Helper()
	token, err := s.latest.Load().Token("files")
	require.NoError(s.t, err)
	content, err := os.ReadFile(filepath.Join(s.latest.Load().TokenDir, "files"))
	require.NoError(s.t, err)
	require.Equal(s.t, token, string(content))
	return token
}

func bearing(token string) *http.Request {
	r := httptest.NewRequest(http.MethodGet, "/apis", nil)
	r.Header.Set("Authorization", "Bearer "+token)
	return r
}

func (s *tokenSite) requireValid(token string) {
	s.t.Helper()
	unit, err := s.self.AuthenticateUnit(bearing(token), "files")
	require.NoError(s.t, err)
	require.Equal(s.t, s.latest.Load().Unit.UID, unit.GetUID())
	require.Equal(s.t, "Job", unit.(*job).Kind)
}

func (s *tokenSite) requireInvalid(token, why string) {
	s.t.Helper()
	unit, err := s.self.AuthenticateUnit(bearing(token), "files")
	require.Nil(s.t, unit)
	require.ErrorIs(s.t, err, authn.ErrInvalid)
	require.ErrorContains(s.t, err, why)
}

func TestUnitTokenServesOnlyItsAudience(t *testing.T) {
	withTokens(t, agent.Needs{}, func(t *testing.T, s *tokenSite) {
		s.requireValid(s.token())
		other, err := s.latest.Load().Token("db")
		require.NoError(t, err)
		s.requireInvalid(other, `for the audience "db", want "files"`)
		_, err = s.latest.Load().Token("mail")
		require.ErrorContains(t, err, `want one of Needs.Tokens: ["db" "files"]`)

		parts := strings.Split(s.token(), ".")
		s.requireInvalid(parts[0]+"."+parts[1]+"."+strings.Split(other, ".")[2], "signature is wrong")
		s.requireInvalid(base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`))+"."+parts[1]+".", "not that of a unit")
		s.requireInvalid("static", "not that of a unit")
		s.requireInvalid("", "no bearer token")
		s.requireInvalid(strings.Repeat("a", 10_000), "more than")

		_, ok, _ := s.self.Authenticate(bearing(s.token()))
		require.False(t, ok)
		for token, want := range map[string]int{"static": http.StatusOK, s.token(): http.StatusUnauthorized} {
			response := httptest.NewRecorder()
			s.ControlPlane().ServeHTTP(response, bearing(token))
			require.Equal(t, want, response.Code)
		}
	})
}

func TestUnitTokenIsOnlyForItsAgentAndCostsNoWrite(t *testing.T) {
	withTokens(t, agent.Needs{}, func(t *testing.T, s *tokenSite) {
		j, b := s.latest.Load().Unit, s.addAgent("b")
		request := func(c client.Client, fence int64) error {
			response, err := c.Do(t.Context(), &client.Request{
				Verb: client.Create, Kind: jobs.Kind(), Namespace: "default", Name: "j", Subresource: agentapi.TokensSubresource,
				Call: &kind.Call{Query: url.Values{"binding": {agentapi.BindingID(j.UID, fence)}}},
			})
			if err != nil {
				return err
			}
			return response.Body.Close()
		}
		require.True(t, apierrors.IsForbidden(request(b.Agent().Client(), j.Status.Fence)))
		require.ErrorContains(t, request(s.Client(), j.Status.Fence), "only the unit's agent")
		require.ErrorContains(t, request(s.a.Agent().Client(), j.Status.Fence+1), "binding has ended")

		s.Advance(timeout)
		store, err := s.ControlPlane().Store(t.Context())
		require.NoError(t, err)
		revision := store.Position().Revision
		require.NoError(t, request(s.a.Agent().Client(), j.Status.Fence))
		s.requireValid(s.token())
		require.Equal(t, revision, store.Position().Revision)

		s.requests.Store(0)
		s.Advance(5 * time.Minute)
		require.Zero(t, s.requests.Load(), "an agent does not poll")
	})
}

func TestUnitTokenNeedsAreChecked(t *testing.T) {
	withTokens(t, agent.Needs{}, func(t *testing.T, s *tokenSite) {
		for audiences, want := range map[string]string{
			"../x": "want a DNS name", "": "want a DNS name", "a,a": "each audience once", "a,b,c,d,e,f,g,h,i": "at most 8", "db": "cannot change",
		} {
			_, err := s.jobs().Mutate(t.Context(), "default", "j", func(j *job) error {
				j.Spec.Needs.Tokens = strings.Split(audiences, ",")
				return nil
			})
			require.ErrorContains(t, err, want)
		}
		written, err := client.For(s.a.Agent().Client(), jobs).MutateStatus(t.Context(), "default", "j", func(j *job) error {
			j.Status.Keelson.Tokens = []string{"mail"}
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, []string{"db", "files"}, written.Status.Keelson.Tokens)
	})
}

func TestUnitTokenEndsWithItsBinding(t *testing.T) {
	withTokens(t, agent.Needs{}, func(t *testing.T, s *tokenSite) {
		evicted := s.token()
		s.denied.Store(true)
		s.evict()
		s.Advance(4 * time.Second)
		s.requireValid(evicted) // in its grace period
		s.await(func(now agent.UnitStatus) bool { return strings.Contains(now.Message, "cannot get the unit's tokens") })
		s.requireInvalid(evicted, "binding has ended")
		s.denied.Store(false)
		s.awaitStart(2)

		deleted := s.token()
		require.NoError(t, s.jobs().Delete(t.Context(), "default", "j"))
		s.Advance(4 * time.Second)
		s.requireValid(deleted)
		agenttest.WaitGone(s.Fleet, jobs, "default", "j")
		s.requireInvalid(deleted, "binding has ended")
		s.submit(agent.Needs{})
		s.requireInvalid(deleted, "binding has ended")

		lost := s.token()
		s.addAgent("b")
		s.a.Cut()
		s.awaitStart(2)
		s.requireInvalid(lost, "binding has ended")

		canceled := s.token()
		s.requireValid(canceled)
		_, err := s.jobs().Mutate(t.Context(), "default", "j", func(j *job) error {
			j.Spec.Needs.Canceled = true
			return nil
		})
		require.NoError(t, err)
		s.await(agent.UnitStatus.Ended)
		s.requireInvalid(canceled, "binding has ended")
	})
}

func TestUnitTokenEndsWithSleep(t *testing.T) {
	withTokens(t, agent.Needs{Ports: []agent.Port{{Name: "http"}}, SleepAfter: time.Minute}, func(_ *testing.T, s *tokenSite) {
		token := s.token()
		s.await(agent.UnitStatus.Asleep)
		s.requireInvalid(token, "binding has ended")
	})
}

func TestUnitTokenOfAStayUnitLastsUntilItsAgentIsReplacedOrRevoked(t *testing.T) {
	withTokens(t, agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}}, func(t *testing.T, s *tokenSite) {
		token, first := s.token(), s.latest.Load()
		s.a.Cut()
		s.a.Crash()
		s.a.Restart()
		s.Advance(3 * timeout)
		require.NotSame(t, first, s.latest.Load(), "it has started offline")
		require.Equal(t, token, s.token())
		s.requireValid(token)

		successor := s.a.Replace()
		s.requireInvalid(token, "")
		s.awaitStart(2)
		token = s.token()
		s.requireValid(token)

		successor.Crash()
		require.NoError(t, s.ControlPlane().Revoke(t.Context(), agentapi.ID{Resource: machines.Kind().String(), Name: "a"}.User()))
		s.requireInvalid(token, "revoked")
		successor.Replace()
		s.awaitStart(3)
		s.requireValid(s.token())
	})
}

func TestUnitTokenFollowsTheKeyAndIsMasked(t *testing.T) {
	withTokens(t, agent.Needs{}, func(t *testing.T, s *tokenSite) {
		first := s.token()
		require.NoError(t, s.ControlPlane().RotateAccountKey(t.Context(), 1))
		s.Advance(timeout / 2)
		second := s.token()
		require.NotEqual(t, first, second)
		s.requireValid(first)
		s.requireValid(second)

		require.NoError(t, s.ControlPlane().RotateAccountKey(t.Context(), 0))
		s.requireInvalid(second, "retired")
		s.Advance(timeout / 2)
		third := s.token()
		s.requireValid(third)

		s.a.Crash()
		s.a.Restart()
		s.awaitStart(2)
		require.Equal(t, third, s.token())
		fmt.Fprintln(s.latest.Load().Log, first, second, third)
		log, err := s.jobs().Stream(t.Context(), "default", "j", "log", nil)
		require.NoError(t, err)
		defer log.Close()
		text, err := io.ReadAll(log)
		require.NoError(t, err)
		require.Equal(t, "*** *** ***\n", string(text))
	})
}

func TestUnitTokenAcrossRestores(t *testing.T) {
	withTokens(t, agent.Needs{}, func(t *testing.T, s *tokenSite) {
		first := s.token()
		s.Backup()()
		s.requireValid(first)
		s.Advance(2 * timeout)

		restore := s.Backup()
		s.evict()
		s.awaitStart(2)
		adopted, run := s.token(), s.latest.Load()
		require.NoError(t, s.ControlPlane().RotateAccountKey(t.Context(), 0))
		s.Advance(timeout / 2)
		ofLostKey := s.token()
		s.a.Cut()
		restore()
		s.requireInvalid(adopted, "binding has ended")
		s.a.Heal()
		s.Advance(timeout)
		require.Same(t, run, s.latest.Load())
		s.requireValid(adopted)
		s.requireValid(s.token())
		s.requireInvalid(first, "binding has ended")
		s.requireInvalid(ofLostKey, "unknown")
	})
}
