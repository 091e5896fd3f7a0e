package gateway_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/gateway"
)

func TestAVersionThatIsNeverReadyGetsNoRequestsOfASleepingSet(t *testing.T) {
	for _, idle := range []time.Duration{0, time.Minute} { // the rollout finds the set awake or asleep
		inService(t, func(t *testing.T, s *service) {
			s.startSet(1, serving(10*time.Second))
			s.Advance(idle)
			s.editSet(func(spec *agent.SetSpec[appSpec]) {
				spec.MaxUnavailable = new(intstr.FromInt32(0))
				spec.Template.Spec.StartsIn = 24 * time.Hour
			})
			f := s.front(gateway.Config{WaitTimeout: 900 * time.Millisecond})
			for _, pause := range []time.Duration{time.Second, time.Minute, 11 * time.Minute} {
				s.Advance(pause)
				requireAll(t, 8, f.getMany(8, "pool"), "200 pool-")
			}
		})
	}
}

func TestAUnitThatDoesNotWakeHoldsUpNoOther(t *testing.T) {
	for name, fault := range map[string]func(context.Context) error{
		"it hangs": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
		"it fails": func(context.Context) error { return errors.New("broken") },
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				var first sync.Once
				var broken string
				s.beforeStart = func(ctx context.Context, a *app) error {
					if a.Status.LastStop() == nil {
						return nil
					}
					if first.Do(func() { broken = a.Name }); a.Name == broken {
						return fault(ctx)
					}
					return nil
				}
				spec := serving(10 * time.Second)
				spec.Needs.Policy.Restart = agent.Always
				s.startSet(3, spec)
				s.Advance(time.Minute)
				f := s.front(gateway.Config{})
				others := f.getMany(40, "pool?h2")
				require.Contains(t, f.post("pool", "body"), "200 pool-")
				requireAll(t, 40, others, "200 pool-")
				require.EqualValues(t, 2, s.wakes.Load())

				s.Advance(time.Minute)
				impatient := s.front(gateway.Config{WaitTimeout: 900 * time.Millisecond})
				require.Contains(t, impatient.get("pool"), "200 pool-", "a later request does not wait for it")
			})
		})
	}
}

func TestARequestGetsTheFirstOfSeveralSlowUnits(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		spec := serving(10 * time.Second)
		spec.StartsIn = 29500 * time.Millisecond
		s.startSet(4, spec)
		s.Advance(2 * time.Minute)
		require.Contains(t, s.front(gateway.Config{}).post("pool", "body"), "200 pool-")
	})
}

func TestARequestWaitsForTheOnlyUnitOfASet(t *testing.T) {
	for _, sleepAfter := range []time.Duration{0, time.Hour} {
		inService(t, func(t *testing.T, s *service) {
			spec := serving(sleepAfter)
			spec.StartsIn, spec.Needs.Policy.Restart, spec.Needs.Policy.OnLost = 2*time.Second, agent.Always, agent.Stay
			s.startSet(1, spec)
			watching := s.front(gateway.Config{Sets: appSets.Kind()})
			listing := s.frontWith(&observedClient{Client: s.self.Client(), mayNotWatch: true}, s.route, gateway.Config{})
			replace := func() {
				s.editSet(func(spec *agent.SetSpec[appSpec]) {
					spec.MaxSurge, spec.MaxUnavailable = new(intstr.FromInt32(0)), new(intstr.FromInt32(1))
					spec.Template.Spec.StartsIn = 8 * time.Second
				})
			}
			for _, c := range []struct {
				name       string
				begin, end func()
			}{
				{"the agent stops", s.machine.Stop, s.machine.Restart},
				{"the agent crashes", s.machine.Crash, s.machine.Restart},
				{"the server restarts", s.StopControlPlane, s.RestartControlPlane},
				{"the unit is replaced", replace, func() {}},
			} {
				t.Log(c.name)
				fronts := []*front{watching, listing, s.front(gateway.Config{})}
				require.Contains(t, watching.get("pool"), "200")
				require.Contains(t, listing.get("pool"), "200")
				c.begin()
				results := make(chan string, 5*len(fronts))
				for i := range cap(results) {
					s.Advance(300 * time.Millisecond)
					go func() { results <- fronts[i%len(fronts)].post("pool", "body") }()
				}
				c.end()
				requireAll(t, cap(results), results, "200 pool-")
				s.Advance(20 * time.Second)
			}
		})
	}
}

func TestANamedUnitThatRunsIsAwaitedOnlyIfItDoesNotListen(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		unready, slow := serving(0), serving(0)
		unready.Unready, slow.StartsIn = true, 20*time.Second
		require.NoError(t, s.submit("unready", unready))
		require.NoError(t, s.submit("slow", slow))
		s.Advance(time.Second)
		f := s.front(gateway.Config{})
		require.Contains(t, f.post("slow", "body"), "200 slow")
		require.Contains(t, f.post("unready", "body"), "200 unready")
	})
}
