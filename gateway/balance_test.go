package gateway_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestABurstWaitsForTheUnitsThatItWakes(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		startsIn, delay time.Duration
		resources       agent.Resources
		cfg             gateway.Config
		units           int
	}{
		"they start":        {startsIn: 2 * time.Second, delay: 3 * time.Second, units: 3},
		"they are slow":     {startsIn: 15 * time.Second, delay: 16 * time.Second, units: 3},
		"the fleet is full": {resources: agent.Resources{"slot": 1}, delay: 2 * time.Second, units: 1},
		"too many wait":     {startsIn: 2 * time.Second, cfg: gateway.Config{MaxWaiting: 1}, delay: 3 * time.Second, units: 2},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				const takes = 20 * time.Second
				s.handler = func(w http.ResponseWriter, _ *http.Request) {
					time.Sleep(takes)
					fmt.Fprint(w, w.Header().Get("Unit"))
				}
				spec := serving(10 * time.Second)
				spec.StartsIn, spec.Needs.Resources = c.startsIn, c.resources
				s.startSet(3, spec)
				s.Advance(time.Minute)
				f := s.front(c.cfg)
				require.Contains(t, f.get("pool"), "200")
				s.Advance(time.Second)
				results := f.getMany(3, "pool?concurrency=1")
				s.Advance(takes + c.delay)
				require.Len(t, results, 3)
				units := map[string]bool{}
				for range 3 {
					result := <-results
					require.Contains(t, result, "200 pool-")
					units[result] = true
				}
				require.Len(t, units, c.units)
			})
		})
	}
}

func TestAUnitThatFailsQuicklyGetsFewRequests(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		target     string
		sleepAfter time.Duration
		aborts     bool
	}{
		"spread":       {target: "pool"},
		"filled":       {target: "pool?concurrency=10", aborts: true},
		"others sleep": {target: "pool?concurrency=10", sleepAfter: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				var (
					first     sync.Once
					sick      string
					recovered atomic.Bool
				)
				s.handler = func(w http.ResponseWriter, _ *http.Request) {
					unit := w.Header().Get("Unit")
					first.Do(func() { sick = unit })
					switch {
					case unit != sick:
					case recovered.Load():
						fmt.Fprint(w, "recovered")
					case c.aborts:
						panic(http.ErrAbortHandler)
					default:
						w.WriteHeader(http.StatusInternalServerError)
					}
				}
				s.startSet(2, serving(c.sleepAfter))
				f := s.front(gateway.Config{})
				count := func(requests int, prefix string) (n int) {
					for range requests {
						if strings.HasPrefix(f.post(c.target, "body"), prefix) {
							n++
						}
					}
					return n
				}
				require.Greater(t, count(200, "200"), 160)
				recovered.Store(true)
				for sent := 0; count(1, "200 recovered") == 0; sent++ {
					require.Less(t, sent, 1000)
				}
				require.Greater(t, count(80, "200 recovered"), 15)
			})
		})
	}
}

func TestErrorsOfAllUnitsWakeOnlyOneMore(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "no database", http.StatusInternalServerError)
		}
		s.startSet(4, serving(3*time.Second))
		f := s.front(gateway.Config{})
		for range 30 {
			require.Equal(t, "500 no database", f.get("pool?concurrency=10"))
		}
		require.Equal(t, 2, s.awake())
	})
}

func TestATemplateWithoutAgentsReplacesNoSleepingUnit(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(4, serving(time.Second))
		before, err := s.apps().List(t.Context())
		require.NoError(t, err)
		require.Len(t, before.Items, 4)
		s.editSet(func(spec *agent.SetSpec[appSpec]) {
			spec.Template.Spec.Needs.Selector = map[string]string{"zone": "mistyped"}
		})
		s.Advance(20 * time.Second)
		for _, unit := range before.Items {
			require.True(t, s.status(unit.Name).Asleep())
		}
	})
}

func TestAnUntriedTemplateMakesRoomForAWokenUnit(t *testing.T) {
	testenv.Long(t)
	for _, idle := range []time.Duration{5 * time.Second, 90 * time.Second} { // before and after the rollout's deadline
		inService(t, func(t *testing.T, s *service) {
			spec := serving(time.Second)
			spec.Needs.Resources = agent.Resources{"slot": 1}
			s.startSet(1, spec)
			f := s.front(gateway.Config{})
			good := f.get("pool")
			require.Contains(t, good, "200 pool-")
			s.Advance(10 * time.Second)
			s.editSet(func(spec *agent.SetSpec[appSpec]) {
				spec.ProgressDeadlineSeconds, spec.Template.Spec.StartsIn = 60, time.Hour
			})
			s.Advance(idle)
			for range 2 {
				require.Equal(t, good, f.get("pool"))
				s.Advance(10 * time.Second)
			}
		})
	}
}

func TestAnUnprovenUnitThatKeepsCrashingGetsNoRequests(t *testing.T) {
	testenv.Long(t)
	inService(t, func(t *testing.T, s *service) {
		spec := serving(0)
		spec.Needs.Policy.Restart = agent.Always
		s.startSet(1, spec)
		f := s.front(gateway.Config{})
		good := f.get("pool")
		s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Template.Spec.FailsIn = 2 * time.Second })
		s.Advance(2500 * time.Millisecond)
		for range 100 {
			require.Equal(t, good, f.post("pool", "body"))
			s.Advance(200 * time.Millisecond)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		require.Greater(t, len(s.causes), 2, "crashes")
	})
}

func TestAReplicaWakesWhereItsDataIs(t *testing.T) {
	testenv.Long(t)
	inService(t, func(t *testing.T, s *service) {
		spec := serving(time.Second)
		spec.Needs.Data.Keep = true
		s.startSet(1, spec)
		s.addMachine("b")
		s.addMachine("c")
		f := s.front(gateway.Config{IdleTimeout: time.Second})
		for range 8 {
			s.Advance(5 * time.Second)
			require.Zero(t, s.awake())
			name := strings.Fields(f.get("pool"))[1]
			require.Equal(t, "a", s.status(name).Agent)
		}
	})
}

func TestABurstIsSharedAmongUnitsThatStartSlowly(t *testing.T) {
	testenv.Long(t)
	for _, startsIn := range []time.Duration{12 * time.Second, 25 * time.Second} {
		inService(t, func(t *testing.T, s *service) {
			s.handler = func(w http.ResponseWriter, _ *http.Request) {
				time.Sleep(5 * time.Second)
				fmt.Fprint(w, w.Header().Get("Unit"))
			}
			s.startSet(3, serving(5*time.Second))
			s.Advance(10 * time.Second)
			var starts atomic.Int64
			s.beforeStart = func(context.Context, *app) error {
				time.Sleep(startsIn + time.Duration(starts.Add(1))*300*time.Millisecond)
				return nil
			}
			results, served := s.front(gateway.Config{}).getMany(6, "pool?concurrency=1"), map[string]int{}
			for range 6 {
				served[<-results]++
			}
			require.Equal(t, []int{2, 2, 2}, slices.Collect(maps.Values(served)), served)
		})
	}
}

func TestARequestDoesNotWaitTooLongForAUnitThatNeverStarts(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(http.ResponseWriter, *http.Request) { time.Sleep(40 * time.Second) }
		s.startSet(2, serving(time.Second))
		var starts atomic.Int64
		s.beforeStart = func(ctx context.Context, _ *app) error {
			if starts.Add(1) > 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		}
		requireAll(t, 2, s.front(gateway.Config{}).getMany(2, "pool?concurrency=1"), "200")
	})
}
