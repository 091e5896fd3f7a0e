package gateway_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// servePlainly makes the apps take some time for each request, and cut off all of them when they are stopped.
func (s *service) servePlainly(takes time.Duration) {
	s.serve = func(ctx context.Context, l net.Listener) {
		_ = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !rungroup.Sleep(ctx, takes) {
				panic(http.ErrAbortHandler)
			}
			_, _ = io.Copy(w, r.Body)
		}))
	}
}

func (s *service) changePool(change func(*agent.SetSpec[appSpec])) {
	_, err := client.For(s.Client(), appSets).Mutate(s.t.Context(), "default", "pool", func(set *agent.Set[appSpec]) error {
		change(&set.Spec)
		return nil
	})
	require.NoError(s.t, err)
}

func (s *service) evictWeb() {
	_, err := s.apps().MutateStatus(s.t.Context(), "default", "web", func(a *app) error { a.Status.Phase = agent.Stopping; return nil })
	require.NoError(s.t, err)
}

// holdOpen dials an app until the end of the test.
func (s *service) holdOpen(name string) *duplex.Conn {
	conn, err := s.apps().Dial(s.t.Context(), "default", name, "http")
	require.NoError(s.t, err)
	s.t.Cleanup(conn.(*duplex.Conn).Reset)
	return conn.(*duplex.Conn)
}

// stopCauses returns why apps have stopped so far, or nil.
func (s *service) stopCauses() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.causes...)
}

func TestAPlannedStopFailsNoRequest(t *testing.T) {
	testenv.Long(t)
	restartAgent := func(s *service) {
		s.machine.Stop()
		s.Advance(5 * time.Second)
		s.machine.Restart()
	}
	for name, c := range map[string]struct {
		target string
		cause  error
		stop   func(*service)
	}{
		"rollout": {"pool", agent.ErrDeleted, func(s *service) {
			s.changePool(func(spec *agent.SetSpec[appSpec]) { spec.MinReadySeconds, spec.Template.Spec.StartsIn = 1, time.Second })
		}},
		"scale-down": {"pool", agent.ErrDeleted, func(s *service) {
			s.changePool(func(spec *agent.SetSpec[appSpec]) { *spec.Replicas = 1 })
		}},
		"agent leaves": {"pool", agent.ErrEvicted, func(s *service) {
			s.addMachine("b")
			require.NoError(s.t, s.machine.Agent().Leave(s.t.Context()))
		}},
		"agent of a set restarts": {"pool", agent.ErrAgentStopped, restartAgent},
		"agent restarts":          {"web", agent.ErrAgentStopped, restartAgent},
		"eviction":                {"web", agent.ErrEvicted, (*service).evictWeb},
		"new spec": {"web", agent.ErrSpecChanged, func(s *service) {
			s.edit("web", func(n *agent.Needs) { n.DeletionCost++ })
		}},
		"preemption": {"web", agent.ErrEvicted, func(s *service) {
			urgent := serving(0)
			urgent.Needs.Resources, urgent.Needs.Priority, urgent.Needs.Preempts = agent.Resources{"slot": 1}, 1, true
			s.start("urgent", urgent)
			s.addMachine("b")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				s.servePlainly(3 * time.Second)
				spec := serving(0)
				spec.Needs.Policy.Restart = agent.Always
				if c.target == "pool" {
					s.startSet(4, spec)
				} else {
					spec.Needs.Resources = agent.Resources{"slot": 1}
					s.start("web", spec)
				}
				requests := 100
				if name == "rollout" {
					requests = 450 // it waits up to a minute to see how the new template's slow requests end
				}
				f, results := s.front(gateway.Config{}), make(chan string, requests)
				for i := range requests {
					time.AfterFunc(time.Duration(i)*200*time.Millisecond, func() { results <- f.post(c.target, "once") })
				}
				s.Advance(4 * time.Second)
				c.stop(s)
				requireAll(t, requests, results, "200 once")
				require.ErrorIs(t, s.stopCauses(), c.cause)
			})
		})
	}
}

func TestWhatEndsADrain(t *testing.T) {
	testenv.Long(t)
	type action func(*service, *duplex.Conn)
	edit := func(change func(*agent.Needs)) action {
		return func(s *service, _ *duplex.Conn) { s.edit("web", change) }
	}
	evict := func(s *service, _ *duplex.Conn) { s.evictWeb() }
	remove := func(s *service, _ *duplex.Conn) {
		require.NoError(s.t, s.apps().Delete(s.t.Context(), "default", "web"))
	}
	leave := func(s *service, _ *duplex.Conn) { go func() { _ = s.machine.Agent().Leave(s.t.Context()) }() }
	suspend := edit(func(n *agent.Needs) { n.Suspended = true })
	for name, c := range map[string]struct {
		begin, end action
		cause      error
	}{
		"close":                          {suspend, func(_ *service, conn *duplex.Conn) { conn.Reset() }, agent.ErrSuspended},
		"upgrade":                        {evict, func(_ *service, conn *duplex.Conn) { conn.MarkLongLived() }, agent.ErrEvicted},
		"period":                         {evict, func(s *service, _ *duplex.Conn) { s.Advance(270 * time.Second) }, agent.ErrEvicted},
		"no period":                      {evict, edit(func(n *agent.Needs) { n.DrainPeriod = -1 }), agent.ErrEvicted},
		"default period":                 {evict, edit(func(n *agent.Needs) { n.DrainPeriod = 0 }), agent.ErrEvicted},
		"cancellation":                   {evict, edit(func(n *agent.Needs) { n.Canceled = true }), agent.ErrEvicted},
		"timeout":                        {evict, edit(func(n *agent.Needs) { n.Timeout = time.Second }), agent.ErrTimedOut},
		"deletion":                       {evict, remove, agent.ErrDeleted},
		"deletion while the agent stops": {leave, remove, agent.ErrDeleted},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				spec := serving(0)
				spec.Needs.DrainPeriod, spec.Needs.Policy.OnLost = 5*time.Minute, agent.Exclusive
				s.start("web", spec)
				conn := s.holdOpen("web")
				go func() { _ = s.apps().Exec(t.Context(), "default", "web", []string{"work"}, client.Streams{}) }()
				c.begin(s, conn)
				s.Advance(30 * time.Second)
				require.NoError(t, s.stopCauses())
				c.end(s, conn)
				s.Advance(time.Second)
				require.ErrorIs(t, s.stopCauses(), c.cause)
			})
		})
	}
}

func TestADrainPeriodIsValidated(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		require.ErrorContains(t, s.submit("web", appSpec{Needs: agent.Needs{DrainPeriod: time.Second}}), "no TCP port")
		spec := serving(0)
		for _, spec.Needs.DrainPeriod = range []time.Duration{30, 2 * time.Hour} {
			require.ErrorContains(t, s.submit("web", spec), "want between 1ms and 1h")
		}
	})
}

func TestADialWaitsForAUnitThatWillBeBack(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		spec := serving(0)
		spec.Needs.Policy.Restart = agent.Always
		s.start("web", spec)
		s.holdOpen("web")
		s.edit("web", func(n *agent.Needs) { n.DeletionCost++ })
		require.EqualValues(t, 1, s.status("web").Starts)
		s.holdOpen("web")
		require.EqualValues(t, 2, s.status("web").Starts)
		s.evictWeb()
		s.Advance(time.Second)
		s.holdOpen("web")
		require.EqualValues(t, 3, s.status("web").Starts)
	})
}

func TestASetRemovesUnitsWithoutConnectionsFirst(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.addMachine("b")
		s.startSet(4, serving(0))
		page, err := s.apps().List(t.Context())
		require.NoError(t, err)
		used := page.Items[0].Name // which would go first by its name
		s.holdOpen(used)
		s.changePool(func(spec *agent.SetSpec[appSpec]) { *spec.Replicas = 1 })
		s.Advance(3 * time.Second)
		page, err = s.apps().List(t.Context())
		require.NoError(t, err)
		require.Len(t, page.Items, 1)
		require.True(t, s.status(used).Available())
	})
}

func TestAClaimEndsOnlyTheConnectionsOfTheSet(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.servePlainly(time.Minute)
		s.startSet(1, serving(0))
		page, err := s.apps().List(t.Context())
		require.NoError(t, err)
		f, name := s.front(gateway.Config{}), page.Items[0].Name
		forSet, byName := f.getMany(1, "pool"), f.getMany(1, name)
		s.Advance(time.Second)
		_, err = agent.Claim(t.Context(), s.Client(), appUnits, agent.ClaimRequest{Namespace: "default", Set: "pool"}, nil)
		require.NoError(t, err)
		require.Regexp(t, "^50[23] ", <-forSet)
		require.Equal(t, "200 ", <-byName)
		_, err = s.Client().Do(t.Context(), &client.Request{
			Verb: client.Create, Kind: apps.Kind(), Namespace: "default", Name: name, Subresource: duplex.DialSubresource,
			Call: &kind.Call{Query: url.Values{"port": {"http"}, agentapi.DialSetParameter: {"pool"}}, Input: strings.NewReader("")},
		})
		require.True(t, apierrors.HasStatusCause(err, agentapi.ClaimedCause), err)
	})
}

func TestExecWakesAUnit(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(time.Second))
		agenttest.WaitFor(s.Fleet, apps, "default", "web", func(a *app) bool { return a.Status.Asleep() })
		require.NoError(t, s.apps().Exec(t.Context(), "default", "web", []string{"work"}, client.Streams{}))
		require.EqualValues(t, 1, s.wakes.Load())
	})
}

func TestAUnitThatCrashesOnWakingSleepsAgain(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.beforeStart = func(_ context.Context, a *app) error {
			if a.Status.Keelson.Sleeps == 1 {
				return errors.New("broken")
			}
			return nil
		}
		spec := serving(time.Second)
		spec.Needs.Policy.Restart = agent.Always
		s.start("web", spec)
		s.Advance(5 * time.Second)
		f := s.front(gateway.Config{})
		require.Contains(t, f.get("web"), "503")
		s.Advance(time.Minute)
		require.True(t, s.status("web").Asleep())
		require.Equal(t, "broken", s.status("web").LastStop().Message)
		require.Contains(t, f.get("web"), "200 web")
	})
}

func TestAUnitThatCannotBePreparedOnWakingSleepsAgain(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var broken atomic.Bool
		s.prepare = func(context.Context, *agent.Task[*app]) error {
			if broken.Load() {
				return errors.New("broken")
			}
			return nil
		}
		s.addMachine("b")
		spec := serving(time.Second)
		spec.Needs.Agent, spec.Needs.Policy.Restart = "b", agent.Always
		s.start("web", spec)
		s.Advance(5 * time.Second)
		broken.Store(true)
		f := s.front(gateway.Config{})
		require.Contains(t, f.get("web"), "503")
		s.Advance(time.Minute)
		require.True(t, s.status("web").Asleep())
		require.EqualValues(t, 1, s.status("web").Keelson.Sleeps, "it gets back no start that it has not used")
		require.Equal(t, "broken", s.status("web").LastStop().Message)
		broken.Store(false)
		require.Contains(t, f.get("web"), "200 web")
	})
}

func TestAUnitThatItsAgentDrainsIsNotReady(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		spec := serving(0)
		spec.Needs.DrainPeriod, spec.Needs.Policy.Restart = time.Minute, agent.Always
		s.start("web", spec)
		s.addMachine("b")
		for _, stop := range []func(){
			func() { s.edit("web", func(n *agent.Needs) { n.DeletionCost++ }) },
			func() { go func() { _ = s.machine.Agent().Leave(t.Context()) }() },
		} {
			conn, starts := s.holdOpen("web"), s.status("web").Starts
			stop()
			s.Advance(10 * time.Second)
			require.False(t, s.status("web").Ready)
			require.Equal(t, "UnitDraining", s.status("web").Reason)
			require.Equal(t, starts, s.status("web").Starts)
			conn.Reset()
			s.Advance(5 * time.Second)
			require.True(t, s.status("web").Available())
			require.Empty(t, s.status("web").Reason)
		}
	})
}

func TestARequestThatOutlastsADrainIsToldWhy(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.servePlainly(time.Minute)
		s.start("web", serving(0))
		time.AfterFunc(time.Second, s.evictWeb)
		require.Equal(t, "502 the unit has stopped before it responded", s.front(gateway.Config{}).post("web", ""))
	})
}
