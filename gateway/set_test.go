package gateway_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
)

func (s *service) editSet(change func(*agent.SetSpec[appSpec])) {
	s.t.Helper()
	_, err := client.For(s.Client(), appSets).Mutate(s.t.Context(), "default", "pool", func(set *agent.Set[appSpec]) error {
		change(&set.Spec)
		return nil
	})
	require.NoError(s.t, err)
}

func TestASetServesThroughARolloutAndAScaleDown(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(0))
		f := s.front(gateway.Config{})
		steady := func(what string) {
			for i := range 30 {
				s.Advance(70 * time.Millisecond)
				require.Contains(t, f.post("pool", "body"), "200 pool-", "request %d after %s", i, what)
			}
		}
		steady("the start")
		s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Template.Spec.StartsIn = 100 * time.Millisecond })
		steady("a rollout")
		s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Replicas = new(int32(20)) })
		steady("a scale-up")
		s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Replicas = new(int32(1)) })
		steady("a scale-down")
	})
}

func TestASetAvoidsASilentMachine(t *testing.T) {
	for _, idle := range []time.Duration{0, 10 * time.Second} { // with and without kept connections
		inService(t, func(t *testing.T, s *service) {
			s.addMachine("b")
			spec := serving(0)
			spec.Needs.Resources = agent.Resources{"slot": 1}
			s.startSet(2, spec)
			f := s.front(gateway.Config{})
			for range 20 {
				require.Contains(t, f.get("pool"), "200 pool-")
			}
			s.Advance(idle)
			s.machine.Cut()
			delayed := 0
			for range 100 {
				result := f.getMany(1, "pool")
				s.Advance(500 * time.Millisecond)
				if len(result) == 0 {
					delayed++
				} else {
					require.Contains(t, <-result, "200 pool-")
				}
			}
			require.LessOrEqual(t, delayed, 8, "one at a time")
			s.Advance(time.Minute)
		})
	}
}
