package gateway_test

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// scaledService is a service whose units take a second to start and four to respond.
type scaledService struct {
	*service
	starts atomic.Int32
}

func inScaledService(t *testing.T, replicas int32, sleepAfter time.Duration, test func(*testing.T, *scaledService)) {
	inService(t, func(t *testing.T, inner *service) {
		s := &scaledService{service: inner}
		s.handler = func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("stream") {
				<-r.Context().Done()
				return
			}
			time.Sleep(4 * time.Second)
		}
		s.beforeStart = func(context.Context, *app) error {
			s.starts.Add(1)
			return nil
		}
		spec := serving(sleepAfter)
		spec.StartsIn = time.Second
		s.startSet(replicas, spec)
		test(t, s)
	})
}

// keepBusy has eight clients send one request after another, until stop is called or the test ends.
func (s *scaledService) keepBusy(f *front, target string) (stop func()) {
	var stopped atomic.Bool
	var clients sync.WaitGroup
	for range 8 {
		clients.Go(func() {
			for !stopped.Load() {
				if f.get(target) != "200 " { // a unit that is deleted can drop its requests
					time.Sleep(time.Second)
				}
			}
		})
	}
	stop = func() {
		stopped.Store(true)
		clients.Wait()
	}
	s.t.Cleanup(stop)
	s.Advance(2 * time.Second)
	return stop
}

// scale gives the units that it adds the time to start.
func (s *scaledService) scale(replicas int32) {
	s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Replicas = &replicas })
	s.Advance(30 * time.Second)
}

func (s *scaledService) changeTemplate() {
	s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Template.Spec.StopsIn += time.Millisecond })
}

func withoutSurge(unavailable intstr.IntOrString) func(*agent.SetSpec[appSpec]) {
	return func(spec *agent.SetSpec[appSpec]) {
		spec.MaxSurge, spec.MaxUnavailable = new(intstr.FromInt32(0)), &unavailable
	}
}

// faultyClient fails the requests that a gateway's user may not send, or that a member cannot serve.
type faultyClient struct {
	client.Client
	deniesWatches bool
	failsDials    atomic.Bool
}

func (c *faultyClient) Watch(ctx context.Context, r *client.Request) (client.Watcher, error) {
	if c.deniesWatches {
		return nil, apierrors.NewUnauthorized("no watches")
	}
	return c.Client.Watch(ctx, r)
}

func (c *faultyClient) Do(ctx context.Context, r *client.Request) (*client.Response, error) {
	if r.Call != nil && c.failsDials.Load() {
		return nil, apierrors.NewServiceUnavailable("no tunnel")
	}
	return c.Client.Do(ctx, r)
}

func TestAddedReplicasRunWithoutConcurrency(t *testing.T) {
	for name, polls := range map[string]bool{"watched": false, "polled": true} {
		t.Run(name, func(t *testing.T) {
			inScaledService(t, 1, time.Hour, func(t *testing.T, s *scaledService) {
				s.keepBusy(s.frontWith(&faultyClient{Client: s.self.Client(), deniesWatches: polls}, s.route, gateway.Config{}), "pool")
				for _, replicas := range []int32{4, 5, 2, 12} { // the first while the template is still being proven
					s.scale(replicas)
					require.EqualValues(t, replicas, s.awake())
				}

				page, err := s.apps().List(t.Context())
				require.NoError(t, err)
				require.NoError(t, s.apps().Delete(t.Context(), "default", page.Items[0].Name))
				s.Advance(30 * time.Second)
				require.Equal(t, 12, s.awake(), "the successor of a deleted unit runs too")
			})
		})
	}
}

func TestAddedReplicasRunBesideStreamsAndAfterFailedDials(t *testing.T) {
	inScaledService(t, 1, 20*time.Second, func(t *testing.T, s *scaledService) {
		c := &faultyClient{Client: s.self.Client()}
		s.frontWith(c, s.route, gateway.Config{}).getMany(1, "pool?stream")
		s.Advance(2 * time.Minute)
		s.scale(3)
		require.EqualValues(t, 3, s.starts.Load())

		c.failsDials.Store(true)
		s.scale(5)
		c.failsDials.Store(false)
		s.Advance(5 * time.Minute)
		require.EqualValues(t, 5, s.starts.Load(), "each starts once")
		require.Equal(t, 1, s.awake())
	})
}

func TestAddedReplicasSleepWithConcurrency(t *testing.T) {
	for name, targets := range map[string][]string{
		"one route":             {"pool?concurrency=4"},
		"another route without": {"pool", "pool?concurrency=8"},
	} {
		t.Run(name, func(t *testing.T) {
			inScaledService(t, 4, time.Hour, func(t *testing.T, s *scaledService) {
				f := s.front(gateway.Config{})
				for _, target := range targets {
					s.keepBusy(f, target)
				}
				s.Advance(5 * time.Second)
				require.EqualValues(t, 2, s.starts.Load())
				s.scale(100)
				s.Advance(2 * time.Minute)
				require.EqualValues(t, 2, s.starts.Load())
			})
		})
	}
}

func TestAddedReplicasSleepInAnIdleSet(t *testing.T) {
	for name, c := range map[string]struct {
		minAwake int32
		idle     time.Duration
	}{"asleep": {idle: 30 * time.Second}, "kept awake": {minAwake: 1, idle: 61 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			inScaledService(t, 2, 20*time.Second, func(t *testing.T, s *scaledService) {
				s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.MinAwake = c.minAwake })
				f := s.front(gateway.Config{})
				s.keepBusy(f, "pool")()
				s.Advance(c.idle)
				s.scale(10)
				s.keepBusy(f, "pool")
				s.Advance(2 * time.Minute)
				require.Equal(t, 1, s.awake())
			})
		})
	}
}

func TestAddedReplicasExcludeThoseOfANewSet(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		spec := serving(time.Minute)
		spec.StartsIn = 10 * time.Second
		s.startSet(10, spec)
		require.Contains(t, s.front(gateway.Config{}).get("pool"), "200 pool-")
		s.Advance(30 * time.Second)
		require.Equal(t, 1, s.awake())
	})
}

func TestAddedReplicasAndRollouts(t *testing.T) {
	for name, c := range map[string]struct {
		sleepers int32
		limits   func(*agent.SetSpec[appSpec])
	}{
		"with a surge":              {limits: func(*agent.SetSpec[appSpec]) {}},
		"with a surge and sleepers": {sleepers: 8, limits: func(*agent.SetSpec[appSpec]) {}},
		"one at a time":             {limits: withoutSurge(intstr.FromInt32(1))},
		"all at once":               {limits: withoutSurge(intstr.FromString("100%"))},
	} {
		t.Run(name, func(t *testing.T) {
			inScaledService(t, 1+c.sleepers, time.Hour, func(t *testing.T, s *scaledService) {
				s.editSet(c.limits)
				s.keepBusy(s.front(gateway.Config{}), "pool")
				s.scale(4 + c.sleepers)
				require.Equal(t, 4, s.awake())

				s.changeTemplate()
				s.Advance(2 * time.Minute)
				require.Equal(t, 4, s.awake(), "a rollout keeps as many awake")

				s.changeTemplate()
				s.Advance(3 * time.Second)
				s.scale(8 + c.sleepers)
				s.Advance(2 * time.Minute)
				require.Equal(t, 8, s.awake(), "the set has grown during a rollout")
			})
		})
	}
}

func TestAddedReplicasExcludeSuccessorsOfSleepers(t *testing.T) {
	inScaledService(t, 10, time.Hour, func(t *testing.T, s *scaledService) {
		s.editSet(withoutSurge(intstr.FromInt32(2)))
		s.keepBusy(s.front(gateway.Config{}), "pool")
		s.Advance(30 * time.Second)
		s.changeTemplate()
		s.Advance(2 * time.Minute)

		set, err := client.For(s.Client(), appSets).Get(t.Context(), "default", "pool")
		require.NoError(t, err)
		require.EqualValues(t, 2, set.Status.StableRevision)
		require.LessOrEqual(t, s.awake(), 2, "the gateway may wake one stable unit while the first new one has yet to respond")
		units, err := s.apps().List(t.Context())
		require.NoError(t, err)
		for _, unit := range units.Items {
			require.NotContains(t, unit.Annotations, agentapi.AddedAnnotation)
		}
	})
}
