package gateway_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/scheduler"
)

// sleepWithData leaves the unit web asleep, with its data on the machine a, and adds the machine b.
func (s *service) sleepWithData(giveUpAfter time.Duration) {
	spec := serving(time.Minute)
	spec.Needs.Data, spec.Needs.Resources = agent.Data{Keep: true, GiveUpAfter: giveUpAfter}, agent.Resources{"slot": 1}
	s.start("web", spec)
	s.addMachine("b")
	s.Advance(2 * time.Minute)
	require.True(s.t, s.status("web").Asleep())
}

func (s *service) explanationOf(name string) *scheduler.Explanation {
	unit, err := s.apps().Get(s.t.Context(), "default", name)
	require.NoError(s.t, err)
	e, err := s.ControlPlane().Explain(s.t.Context(), unit)
	require.NoError(s.t, err)
	return e
}

func TestUnavailableDataIsReportedAtOnce(t *testing.T) {
	for cause, disturb := range map[string]func(*service){
		"is lost": func(s *service) {
			s.machine.Crash()
			s.Advance(time.Minute)
		},
		"was replaced": func(s *service) { s.machine.Replace() },
		"is drained": func(s *service) {
			_, err := client.For(s.Client(), machines).Mutate(s.t.Context(), "", "a", func(m *kind.Object[struct{}, struct{}]) error {
				m.Labels[agentapi.EvacuateLabel] = "true"
				return nil
			})
			require.NoError(s.t, err)
		},
	} {
		inService(t, func(t *testing.T, s *service) {
			s.sleepWithData(0)
			disturb(s)
			s.Advance(time.Second)
			unavailable := s.status("web").Data().Unavailable
			require.Equal(t, "it is asleep until a connection wakes it; "+unavailable, s.explanationOf("web").Message)
			f, began := s.front(gateway.Config{}), time.Now()
			for range 2 { // asleep, and then waking
				require.Equal(t, "503 the unit's data is unavailable: its machine "+cause, f.get("web"))
			}
			require.Less(t, time.Since(began), time.Second)
			e := s.explanationOf("web")
			require.Equal(t, unavailable, e.Message)
			require.Empty(t, e.Chosen)
			require.Empty(t, e.Targets)
		})
	}
}

func TestARequestWaitsThroughARestartOfTheAgent(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.sleepWithData(0)
		f := s.front(gateway.Config{})
		for _, stop := range []func(){s.machine.Stop, s.machine.Crash} {
			stop()
			s.Advance(time.Second)
			result := f.getMany(1, "web")
			s.Advance(5 * time.Second)
			s.machine.Restart()
			require.Contains(t, <-result, "200 web")
			s.Advance(2 * time.Minute)
		}
	})
}

func TestARequestWaitsForDataToBeGivenUp(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.sleepWithData(time.Minute)
		s.machine.Crash()
		s.Advance(5 * time.Minute)
		require.Contains(t, s.front(gateway.Config{}).get("web"), "200 web")
		require.Equal(t, "b", s.status("web").Agent)
	})
}

func TestOtherMachinesLackTheData(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.sleepWithData(0)
		s.start("other", appSpec{Needs: agent.Needs{Agent: "a", Resources: agent.Resources{"slot": 1}, Ports: serving(0).Needs.Ports}})
		s.edit("web", func(n *agent.Needs) { n.SleepAfter = 0 })
		e := s.explanationOf("web").String()
		require.Contains(t, e, "b: machine(s) did not have its data")
		require.NotContains(t, e, "affinity/selector")
	})
}

func TestALostUnitThatStaysNamesItsData(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		spec := serving(0)
		spec.Needs.Data.Keep, spec.Needs.Policy.OnLost = true, agent.Stay
		web := s.start("web", spec)
		s.addMachine("b")
		s.machine.Crash()
		s.Advance(time.Minute)
		require.Equal(t, "503 the unit's data is unavailable: its machine is lost", s.front(gateway.Config{}).get("web"))
		attempts, err := s.ControlPlane().ExplainObject(t.Context(), web)
		require.NoError(t, err)
		require.Contains(t, fmt.Sprint(attempts), "its data is on Machine a, which is lost")
	})
}

func TestWrongSetsAndKinds(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		f := s.front(gateway.Config{Sets: appSets.Kind()})
		require.Equal(t, "404 the set does not exist", f.get("pool"))
		s.startSet(0, serving(0))
		require.Equal(t, "503 the set has no ready unit", f.get("pool"))

		other := s.start("web", serving(0))
		other.APIVersion, other.Kind = "example.com/v1", "Other"
		route := func(*http.Request) (gateway.Target, error) { return gateway.Target{Unit: other, Port: "http"}, nil }
		require.Contains(t, s.frontWith(s.Client(), route, gateway.Config{}).get("web"), "500")
		_, err := gateway.New(s.Client(), apps.Kind(), route, gateway.Config{Sets: apps.Kind()})
		require.ErrorContains(t, err, "agent.DefineSet")
	})
}
