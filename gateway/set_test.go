package gateway_test

import (
	"context"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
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
		steady := func(what string, replicas int, startsIn time.Duration) {
			pending := func(a *app) bool { return a.Spec.StartsIn != startsIn || !a.Status.Available() }
			for i, afterwards := 0, 0; afterwards < 10; i++ {
				require.Less(t, i, 500, "%s does not end", what)
				page, err := s.apps().List(t.Context())
				require.NoError(t, err)
				if len(page.Items) == replicas && !slices.ContainsFunc(page.Items, pending) {
					afterwards++
				}
				s.Advance(70 * time.Millisecond)
				require.Contains(t, f.post("pool", "body"), "200 pool-", "request %d after %s", i, what)
			}
		}
		steady("the start", 1, 0)
		s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Template.Spec.StartsIn = 100 * time.Millisecond })
		steady("a rollout", 1, 100*time.Millisecond)
		s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Replicas = new(int32(20)) })
		steady("a scale-up", 20, 100*time.Millisecond)
		s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Replicas = new(int32(1)) })
		steady("a scale-down", 1, 100*time.Millisecond)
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

func (s *service) awake() (n int) {
	page, err := s.apps().List(s.t.Context())
	require.NoError(s.t, err)
	for _, unit := range page.Items {
		if !unit.Status.Asleep() {
			n++
		}
	}
	return n
}

func TestLoadWakesUnitsAndTheSurplusSleepsAgain(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) }
		spec := serving(10 * time.Second)
		spec.StartsIn = 2 * time.Second
		s.startSet(5, spec)
		s.Advance(time.Minute)
		f := s.front(gateway.Config{})
		require.Equal(t, "404 the unit has no such port", f.get("pool?port=ssh"))
		require.Zero(t, s.awake())
		requireAll(t, 100, f.getMany(100, "pool?concurrency=30"), "200")
		require.Equal(t, 4, s.awake())
		for _, c := range []struct{ requests, want int }{{4, 2}, {7, 3}, {3, 1}} {
			for range 20 {
				requireAll(t, c.requests, f.getMany(c.requests, "pool?concurrency=3"), "200")
				s.Advance(time.Millisecond)
			}
			require.Equal(t, c.want, s.awake(), "with %d requests", c.requests)
		}
	})
}

func TestLimitsOfASet(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(http.ResponseWriter, *http.Request) { time.Sleep(5 * time.Second) }
		spec := serving(10 * time.Second)
		spec.StartsIn = time.Second
		s.startSet(2, spec)
		f := s.front(gateway.Config{MaxRequestsPerUnit: 2, MaxWaitingPerUnit: 2, MaxWaiting: 4})
		for range 2 { // everything is released
			s.Advance(time.Minute)
			results := f.getMany(4, "pool")
			require.Contains(t, f.get("pool"), "429 too many waiting requests")
			s.Advance(2 * time.Second)
			require.Contains(t, f.get("pool"), "429 too many requests")
			requireAll(t, 4, results, "200")
		}
	})
}

func TestARequestLeavesASilentMachineWhenASiblingIsBack(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		other := s.addMachine("b")
		spec := serving(0)
		spec.Needs.Resources = agent.Resources{"slot": 1}
		s.startSet(2, spec)
		c := &refusingClient{Client: s.self.Client()}
		page, err := s.apps().List(t.Context())
		require.NoError(t, err)
		sibling := page.Items[slices.IndexFunc(page.Items, func(a *app) bool { return a.Status.Agent == "a" })].Name
		c.unit.Store(sibling)
		other.Cut()
		f := s.frontWith(c, s.route, gateway.Config{})
		results := f.getMany(8, "pool")
		s.Advance(3 * time.Second)
		c.unit.Store("")
		s.Advance(2 * time.Second)
		require.Contains(t, f.get("pool"), "200 "+sibling)
		s.Advance(5 * time.Second) // a request may just have begun another dial to the silent machine
		require.Len(t, results, 8)
		requireAll(t, 8, results, "200 "+sibling)
	})
}

func TestOnlyAHangingDialAfterAWakeUpWakesAFurtherUnit(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(2, serving(30*time.Second))
		for _, c := range []struct {
			delay time.Duration
			awake int
		}{{5 * time.Second, 1}, {time.Hour, 2}} {
			s.Advance(time.Minute)
			require.Zero(t, s.awake())
			f := s.frontWith(&busyClient{Client: s.self.Client(), delay: c.delay}, s.route, gateway.Config{})
			require.Contains(t, f.get("pool"), "200 pool-")
			require.Equal(t, c.awake, s.awake(), "with a dial of %v", c.delay)
		}
	})
}

// busyClient delays the second dial, which is the first after the one that wakes a unit.
type busyClient struct {
	client.Client
	delay time.Duration
	dials atomic.Int32
}

func (c *busyClient) Do(ctx context.Context, r *client.Request) (*client.Response, error) {
	if r.Call != nil && c.dials.Add(1) == 2 {
		rungroup.Sleep(ctx, c.delay)
	}
	return c.Client.Do(ctx, r)
}

// refusingClient fails the dials to one unit, as a member does until the unit's agent has connected.
type refusingClient struct {
	client.Client
	unit atomic.Value
}

func (c *refusingClient) Do(ctx context.Context, r *client.Request) (*client.Response, error) {
	if r.Call != nil && c.unit.Load() == r.Name {
		return nil, apierrors.NewServiceUnavailable("no tunnel")
	}
	return c.Client.Do(ctx, r)
}
