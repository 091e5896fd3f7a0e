package gateway_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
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
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// canary is a rollout of the set pool that stays at its first unit. It takes the gateway's reports in place of the control plane.
type canary struct {
	client.Client
	s       *service
	front   *front
	store   evidence.Store
	rollout evidence.Rollout

	rejects         atomic.Bool
	updated, stable atomic.Int32 // the requests that they have received
	drawnFailures   atomic.Int64 // that the gateway has reported for the new template
}

// startCanary returns once the new unit is ready. It runs on the machine b, and serves with updated.
func (s *service) startCanary(spec appSpec, updated http.HandlerFunc, changes ...func(*appSpec)) (*canary, *agenttest.Agent) {
	c := &canary{Client: s.self.Client(), s: s}
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		if unit, err := s.apps().Get(r.Context(), "default", w.Header().Get("Unit"), client.Cached()); err == nil && unit.Spec.StopsIn > 0 {
			c.updated.Add(1)
			updated(w, r)
			return
		}
		c.stable.Add(1)
		time.Sleep(usualTime)
		endCall(w, "0")
	}
	s.startSet(4, spec)
	b := s.addMachine("b")
	sets := client.For(s.Client(), appSets)
	_, err := sets.Mutate(s.t.Context(), "default", "pool", func(set *agent.Set[appSpec]) error {
		set.Spec.Template.Spec.StopsIn, set.Spec.Template.Spec.Needs.Agent, set.Spec.MinReadySeconds = time.Millisecond, "b", 500
		for _, change := range changes {
			change(&set.Spec.Template.Spec)
		}
		set.Spec.MaxUnavailable = new(intstr.FromInt32(0))
		return nil
	})
	require.NoError(s.t, err)
	s.Advance(spec.Needs.SleepAfter + 3*time.Second)
	set, err := sets.Get(s.t.Context(), "default", "pool")
	require.NoError(s.t, err)
	c.rollout = evidence.Rollout{Stable: set.Status.History[0].Hash, Updated: set.Status.History[1].Hash}
	require.Equal(s.t, evidence.NoEvidence, c.verdict().Answer)
	c.front = s.frontWith(c, s.route, gateway.Config{})
	return c, b
}

func (c *canary) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if !gatewayapi.IsReport(req) {
		return c.Client.Do(ctx, req)
	}
	if c.rejects.Load() {
		return nil, apierrors.NewNotFound(req.Kind.GroupResource(), req.Name)
	}
	var report gatewayapi.Report
	require.NoError(c.s.t, json.Unmarshal(req.Call.Body, &report))
	require.NoError(c.s.t, report.Requests.Validate())
	for _, set := range report.Requests.Sets {
		for _, row := range set.Rows {
			if row.Template == c.rollout.Updated && row.Against != "" {
				c.drawnFailures.Add(row.Bad())
			}
		}
	}
	c.store.Add("gateway", report.Requests, time.Now())
	return &client.Response{}, nil
}

func (c *canary) verdict() evidence.Verdict {
	return c.store.Judge(evidence.Key{Kind: apps.Kind().String(), Namespace: "default", Name: "pool"}, c.rollout, time.Now())
}

func (c *canary) requireAnswer(want evidence.Answer) {
	c.s.t.Helper()
	v := c.verdict()
	require.Equal(c.s.t, want, v.Answer, "%s: %s", v.Answer, v.Text)
}

func serveCall(w http.ResponseWriter, _ *http.Request) {
	time.Sleep(usualTime)
	endCall(w, "0")
}

func unavailableCall(w http.ResponseWriter, _ *http.Request) { endCall(w, "14") }

func hangCall(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func TestEachTemplateGetsHalfOfTheFirstRequests(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		c, _ := s.startCanary(serving(0), serveCall)
		c.front.load("pool?concurrency=10", 10*time.Second)
		require.InDelta(t, 50, c.updated.Load(), 25)
		c.requireAnswer(evidence.AsGood)

		c.rejects.Store(true) // as a released member does, so units are filled in order
		c.front.load("pool?concurrency=10", 6*time.Second)
		c.updated.Store(0)
		c.front.load("pool?concurrency=10", 3*time.Second)
		require.Contains(t, []int32{0, 30}, c.updated.Load())
	})
}

func TestAfterTheSampleACanaryGetsItsShareAndIsStillJudged(t *testing.T) {
	testenv.Long(t)
	for _, target := range []string{"pool?h2", "pool?concurrency=10"} {
		t.Run(target, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				var broken atomic.Bool
				c, _ := s.startCanary(serving(0), func(w http.ResponseWriter, r *http.Request) {
					if broken.Load() {
						unavailableCall(w, r)
					} else {
						serveCall(w, r)
					}
				})
				c.front.load(target, 20*time.Second)
				c.updated.Store(0)
				c.front.load(target, 60*time.Second)
				if target == "pool?h2" {
					require.InDelta(t, 120, c.updated.Load(), 50, "one unit of five, of 600")
				} else { // units are filled in order, so it gets about 75, or 300 if it is the first
					require.Greater(t, c.updated.Load(), int32(35))
				}
				c.requireAnswer(evidence.AsGood)

				broken.Store(true)
				for i := 0; i < 30 && c.verdict().Answer != evidence.Worse; i++ {
					c.front.load(target, 5*time.Second)
				}
				c.requireAnswer(evidence.Worse)
			})
		})
	}
}

func TestADrawNeverPicksABusierUnit(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		c, _ := s.startCanary(serving(0), func(w http.ResponseWriter, _ *http.Request) {
			_ = http.NewResponseController(w).Flush()
			time.Sleep(5 * time.Second)
		})
		c.front.load("pool?h2", 4*time.Second)
		require.EqualValues(t, 1, c.updated.Load(), "the others are idle")
	})
}

func TestUncountedRequestsAreNeitherDrawnNorReported(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		c, _ := s.startCanary(serving(0), unavailableCall)
		f := s.frontWith(c, func(r *http.Request) (gateway.Target, error) {
			target, err := s.route(r)
			target.Uncounted = true
			return target, err
		}, gateway.Config{})
		f.load("pool?concurrency=10", 6*time.Second)
		require.Contains(t, []int32{0, 60}, c.updated.Load(), "units are filled in order, and none is avoided")
		c.requireAnswer(evidence.NoEvidence)
	})
}

func TestWithNoAvoidanceASickUnitKeepsItsRequests(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		c, _ := s.startCanary(serving(0), unavailableCall)
		f := s.frontWith(c, func(r *http.Request) (gateway.Target, error) {
			target, err := s.route(r)
			target.NoAvoidance = true
			return target, err
		}, gateway.Config{})
		f.load("pool?h2", 20*time.Second)
		c.requireAnswer(evidence.Worse)
		served, _ := f.load("pool?h2", 20*time.Second)
		require.Greater(t, served[""], 18, "of 200; an avoided template would get 8")

		s.start("web", serving(0))
		require.Contains(t, f.get("web"), "500", "a single unit cannot be avoided")
	})
}

func TestASiblingsRetryHidesNoFailure(t *testing.T) {
	testenv.Long(t)
	inService(t, func(t *testing.T, s *service) {
		var requests atomic.Int32
		c, _ := s.startCanary(serving(0), func(http.ResponseWriter, *http.Request) {
			if requests.Add(1)%2 == 0 { // on a kept connection, so the request is repeated
				panic(http.ErrAbortHandler)
			}
		})
		for i := 0; i < 1200 && c.verdict().Answer != evidence.Worse; i++ {
			require.Contains(t, c.front.get("pool"), "200")
			time.Sleep(100 * time.Millisecond)
		}
		c.requireAnswer(evidence.Worse)
		key := evidence.Key{Kind: apps.Kind().String(), Namespace: "default", Name: "pool"}
		require.Regexp(t, `^0 of \d+ requests failed in the last minute`, c.store.Describe(key, time.Now())[0])
	})
}

func TestABadTemplateIsFoundWorseAndThenAvoided(t *testing.T) {
	testenv.Long(t)
	for name, misbehave := range map[string]http.HandlerFunc{
		"fails":  unavailableCall,
		"hangs":  hangCall,
		"aborts": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"fails half": func(w http.ResponseWriter, r *http.Request) {
			if rand.IntN(2) == 0 {
				unavailableCall(w, r)
			} else {
				serveCall(w, r)
			}
		},
	} {
		for target, sleepAfter := range map[string]time.Duration{"pool?h2": 0, "pool?concurrency=10": 18 * time.Second} {
			t.Run(name+" "+target, func(t *testing.T) {
				inService(t, func(t *testing.T, s *service) {
					c, _ := s.startCanary(serving(sleepAfter), misbehave)
					c.front.load(target, 30*time.Second)
					c.requireAnswer(evidence.Worse)
					served, _ := c.front.load(target, 10*time.Second)
					require.LessOrEqual(t, served[""], 10, "of 100")
				})
			})
		}
	}
}

func TestRequestsWithoutAResponseHoldARolloutUntilTheyFail(t *testing.T) {
	testenv.Long(t)
	inService(t, func(t *testing.T, s *service) {
		c, _ := s.startCanary(serving(0), hangCall)
		var calls sync.WaitGroup
		defer calls.Wait()
		for range 100 {
			calls.Go(func() { c.front.call("pool", time.Minute) })
			time.Sleep(100 * time.Millisecond)
		}
		c.requireAnswer(evidence.NotYetKnown)
		time.Sleep(45 * time.Second)
		require.True(t, c.verdict().Unserved)
		require.False(t, c.verdict().Blameless)
		time.Sleep(25 * time.Second)
		require.Contains(t, c.verdict().Text, "got no response in time")
	})
}

func TestATemplateThatHangsGetsFewRequestsHoweverSoonClientsLeave(t *testing.T) {
	for _, target := range []string{"pool?h2", "pool?concurrency=10"} {
		for _, patience := range []time.Duration{usualTime * 3 / 2, 200 * time.Millisecond} { // the first makes no unit a suspect
			t.Run(fmt.Sprint(target, " ", patience), func(t *testing.T) {
				inService(t, func(t *testing.T, s *service) {
					var repaired atomic.Bool
					c, _ := s.startCanary(serving(0), func(w http.ResponseWriter, r *http.Request) {
						if repaired.Load() {
							serveCall(w, r)
						} else {
							hangCall(w, r)
						}
					})
					shareOf := func(requests int) int32 {
						c.updated.Store(0)
						for range requests {
							c.front.call(target, patience)
							time.Sleep(100 * time.Millisecond)
						}
						return c.updated.Load()
					}
					shareOf(100)
					require.LessOrEqual(t, shareOf(200), int32(12), "of 200: one in 25, and trials")
					c.requireAnswer(evidence.Worse)
					key := evidence.Key{Kind: apps.Kind().String(), Namespace: "default", Name: "pool"}
					require.Regexp(t, `, and clients abandoned \d+ more$`, c.store.Describe(key, time.Now())[0])

					repaired.Store(true)
					require.Greater(t, shareOf(300), int32(24), "of 300: over twice the allowance")
				})
			})
		}
	}
}

func TestATemplateThatHasLongHungGetsFewRequestsBesideItsFix(t *testing.T) {
	testenv.Long(t)
	inService(t, func(t *testing.T, s *service) {
		var hangs atomic.Bool
		var hung atomic.Int32
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			unit, err := s.apps().Get(r.Context(), "default", w.Header().Get("Unit"), client.Cached())
			if err == nil && unit.Spec.StopsIn == 0 && hangs.Load() {
				hung.Add(1)
				hangCall(w, r)
				return
			}
			serveCall(w, r)
		}
		s.startSet(1, serving(0))
		f := s.frontWith(s.self.Client(), s.route, gateway.Config{})
		f.load("pool", 5*time.Second)

		var calls sync.WaitGroup
		defer calls.Wait()
		callPatiently := func(count int, pause time.Duration) {
			for range count {
				calls.Go(func() { f.call("pool", 2*time.Minute) })
				time.Sleep(pause)
			}
		}
		hangs.Store(true)
		callPatiently(10, 4*time.Second)
		_, err := client.For(s.Client(), appSets).Mutate(t.Context(), "default", "pool", func(set *agent.Set[appSpec]) error {
			set.Spec.Template.Spec.StopsIn, set.Spec.MinReadySeconds = time.Millisecond, 500
			set.Spec.MaxUnavailable = new(intstr.FromInt32(0))
			return nil
		})
		require.NoError(t, err)
		s.Advance(3 * time.Second)
		hung.Store(0)
		callPatiently(100, 100*time.Millisecond)
		require.LessOrEqual(t, hung.Load(), int32(16), "of 100: the allowance of 12, and a few before the unit is a suspect")
	})
}

func TestATemplateThatHasLongFailedGetsFewRequestsUntilItRecovers(t *testing.T) {
	for name, tt := range map[string]struct{ units, served int32 }{
		"a unit that has never served": {units: 1},
		"units that have served":       {units: 8, served: 80},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				var hanging atomic.Bool
				var toOld atomic.Int32
				s.handler = func(w http.ResponseWriter, r *http.Request) {
					unit, err := s.apps().Get(r.Context(), "default", w.Header().Get("Unit"), client.Cached())
					if err == nil && unit.Spec.StopsIn == 0 {
						toOld.Add(1)
						if hanging.Load() {
							hangCall(w, r)
							return
						}
					}
					serveCall(w, r)
				}
				s.startSet(tt.units, serving(0))
				f := s.frontWith(s.self.Client(), s.route, gateway.Config{})
				oldShareOf := func(requests int32) int32 {
					toOld.Store(0)
					for range requests {
						f.call("pool", time.Second)
					}
					return toOld.Load()
				}
				oldShareOf(tt.served)
				hanging.Store(true)
				oldShareOf(20 * tt.units)

				s.editSet(func(spec *agent.SetSpec[appSpec]) {
					spec.Template.Spec.StopsIn, spec.MinReadySeconds = time.Millisecond, 500
					spec.MaxSurge, spec.MaxUnavailable = new(intstr.FromInt32(1)), new(intstr.FromInt32(0))
				})
				s.Advance(time.Second)
				hung := oldShareOf(50)
				require.Positive(t, hung, "one in 25 is still drawn")
				require.LessOrEqual(t, hung, 2+tt.units, "of 50: one in 25, and a trial of each unit")

				hanging.Store(false)
				oldShareOf(400)
				require.Greater(t, oldShareOf(100), int32(20), "after it has recovered")
			})
		})
	}
}

func TestRequestsThatMeetACrashCount(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		c, _ := s.startCanary(serving(0), hangCall, func(spec *appSpec) { spec.FailsIn = 4 * time.Second })
		var calls sync.WaitGroup
		for range 80 {
			calls.Go(func() { c.front.call("pool?concurrency=100", time.Minute) })
		}
		calls.Wait()
		s.Advance(10 * time.Second)
		c.requireAnswer(evidence.NotYetKnown) // one crash is one piece of evidence
		require.Regexp(t, `^[1-9]\d+ of \d+ requests failed, against 0 of`, c.verdict().Text)
	})
}

func TestAStreamProvesATemplateAfterAMinute(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		c, _ := s.startCanary(serving(0), func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).Flush()
			hangCall(w, r)
		})
		var calls sync.WaitGroup
		defer calls.Wait()
		for range 40 {
			calls.Go(func() { c.front.call("pool?h2&concurrency=100", 2*time.Minute) })
		}
		time.Sleep(55 * time.Second)
		c.requireAnswer(evidence.NotYetKnown)
		time.Sleep(15 * time.Second)
		c.requireAnswer(evidence.AsGood)
	})
}

func TestASilentMachineDoesNotCountAgainstItsTemplate(t *testing.T) {
	testenv.Long(t)
	inService(t, func(t *testing.T, s *service) {
		c, machine := s.startCanary(serving(0), func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(4 * time.Second)
			endCall(w, "0")
		})
		time.AfterFunc(3*time.Second, machine.Cut)
		served, _ := c.front.load("pool?h2&concurrency=100", 5*time.Second)
		require.Positive(t, served[""])
		c.front.load("pool?h2&concurrency=100", 30*time.Second)
		require.Zero(t, c.drawnFailures.Load())
		machine.Heal()
	})
}

func TestATemplateThatRefusesEveryConnectionDoesNotBecomeStable(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = serveCall
		s.startSet(1, serving(0))
		f := s.frontWith(s.self.Client(), s.route, gateway.Config{})
		f.load("pool", 10*time.Second)
		sets := client.For(s.Client(), appSets)
		_, err := sets.Mutate(t.Context(), "default", "pool", func(set *agent.Set[appSpec]) error {
			set.Spec.Template.Spec.Deaf = true
			set.Spec.MaxSurge, set.Spec.MaxUnavailable = new(intstr.FromInt32(0)), new(intstr.FromInt32(1)) // so no stable unit serves
			return nil
		})
		require.NoError(t, err)

		f.load("pool", 10*time.Second)
		require.Equal(t, "502 the unit accepts no connection at its port", f.get("pool"))
		s.Advance(6 * time.Minute) // longer than any traffic is expected to pause
		set, err := sets.Get(t.Context(), "default", "pool")
		require.NoError(t, err)
		require.EqualValues(t, 1, set.Status.StableRevision)
	})
}

func TestARouteThatPanicsIsTheGatewaysFailure(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		c := &canary{Client: s.self.Client(), s: s}
		f := s.frontWith(c, func(*http.Request) (gateway.Target, error) { panic(http.ErrAbortHandler) }, gateway.Config{})
		served, _ := f.load("pool", 20*time.Second)
		s.Advance(gatewayapi.ReportInterval)
		require.Equal(t, evidence.Counts{Failed: int64(served[""])}, c.store.FailingGateways(time.Now())["gateway"])
	})
}
