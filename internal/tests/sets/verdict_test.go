package sets_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// site is a farm whose set gets requests through a gateway. The version "500" fails them, and so does "late" once broken.
// The version "mute" never responds.
type site struct {
	*farm
	agents map[string]*agenttest.Agent
	flaky  atomic.Bool // every version fails one request in three
	outage atomic.Bool // every version fails all requests
	pause  atomic.Bool // no requests are sent
	broken atomic.Bool
	failed atomic.Int32
	stop   func() // ends the requests
}

// usualGap is the time between two requests.
const usualGap = 250 * time.Millisecond

func newSite(f *farm, spec setSpec, needs agent.Needs) *site {
	return newSiteWithGap(f, spec, needs, usualGap)
}

// newSiteWithGap returns once the first request has been reported.
func newSiteWithGap(f *farm, spec setSpec, needs agent.Needs, gap time.Duration) *site {
	s := &site{farm: f, agents: map[string]*agenttest.Agent{}}
	runners := []agent.AnyRunner{agent.Runner[*server]{Kind: servers, Run: s.serve}}
	for _, name := range []string{"a", "b", "c"} {
		h := hosts.New()
		h.Name, h.Spec.Offer.Resources = name, agent.Resources{"slots": 4}
		s.agents[name] = f.AddAgent(agent.Config{Kind: hosts.Kind(), Object: h, Runners: runners})
	}
	needs.Ports = []agent.Port{{Name: "http"}}
	f.createWithNeeds(spec, needs)
	s.startClients(gap)
	f.Advance(gap.Truncate(time.Second) + 6*time.Second)
	return s
}

func (s *site) serve(ctx context.Context, task *agent.Task[*server]) error {
	l, err := task.Listen("http")
	if err != nil {
		return err
	}
	v := version(task.Unit)
	var requests atomic.Int32
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if v == "mute" {
			<-r.Context().Done()
		}
		late := v == "late" && s.broken.Load()
		broken := v == "500" || late || s.outage.Load()
		if broken || (s.flaky.Load() && requests.Add(1)%3 == 0) {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})}
	_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = true }) // fails only if the unit is stopped
	return errors.Join(web.Serve(l), web.Close())
}

func (s *site) startClients(gap time.Duration) {
	g, err := gateway.New(s.Client(), servers.Kind(), func(*http.Request) (gateway.Target, error) {
		return gateway.Target{Namespace: "default", Set: "web", Port: "http"}, nil
	}, gateway.Config{})
	require.NoError(s.t, err)
	ctx, cancel := context.WithCancel(s.t.Context())
	var clients sync.WaitGroup
	clients.Go(func() {
		for n := 0; rungroup.Sleep(ctx, gap); n++ {
			if s.pause.Load() {
				continue
			}
			r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil), httptest.NewRecorder()
			r.RemoteAddr = fmt.Sprintf("192.0.2.%d:1", n%10)
			if g.ServeHTTP(w, r); w.Code != http.StatusOK {
				s.failed.Add(1)
			}
		}
	})
	s.stop = sync.OnceFunc(func() {
		cancel()
		clients.Wait()
		require.NoError(s.t, g.Close())
	})
	s.t.Cleanup(s.stop)
}

// awaitVerdict also leaves time to go back. How long the verdict takes depends on the gateway's random draws.
func (s *site) awaitVerdict() {
	s.t.Helper()
	s.await("ProgressDeadlineExceeded")
	s.Advance(12 * time.Second)
}

// awaitOutcome waits until the rollout of revision 2 has succeeded or been stopped.
func (f *farm) awaitOutcome() *set {
	f.t.Helper()
	return agenttest.WaitFor(f.Fleet, sets, "default", "web", func(s *set) bool {
		return s.Status.StableRevision == 2 || meta.IsStatusConditionFalse(s.Status.Conditions, "Progressing")
	})
}

func (s *site) requireWorse() {
	s.t.Helper()
	now := s.set()
	stalled := meta.FindStatusCondition(now.Status.Conditions, "Stalled")
	require.NotNil(s.t, stalled, message(now, "Progressing"))
	require.Equal(s.t, "Worse", stalled.Reason)
	require.Regexp(s.t, `^revision 2: \d+ of \d+ requests failed, against 0 of \d+, `, stalled.Message)
	require.Regexp(s.t, ` "rollout continue fleet/web -n default"$`, stalled.Message)
	require.Contains(s.t, stalled.Message, `"rollout undo fleet/web -n default --to-revision 1"`)
	require.EqualValues(s.t, 1, now.Status.StableRevision)
	require.Equal(s.t, "Worse", now.Status.History[1].Result)
	require.Equal(s.t, "ProgressDeadlineExceeded", meta.FindStatusCondition(now.Status.Conditions, "Progressing").Reason)
}

func TestTheOnlyUnitIsNamedForFailingItsRequests(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{MaxSurge: amount("0"), MaxUnavailable: amount("1"), ProgressDeadlineSeconds: 40}, agent.Needs{})
		f.roll("500")
		f.Advance(30 * time.Second)
		require.Positive(t, s.failed.Load())
		const undo = `run "rollout undo fleet/web -n default"`
		const want = `this template has failed all of its requests: see "explain fleet/web -n default" and "logs", and then ` + undo
		require.Contains(t, message(f.set(), "Progressing"), want)

		stalled := message(f.awaitOutcome(), "Stalled")
		require.Contains(t, stalled, undo+`, or overrule this with "rollout continue fleet/web -n default"`)
	})
}

func TestAnOutageOfBothTemplatesIsNoReasonToUndo(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{ProgressDeadlineSeconds: 40}, agent.Needs{})
		s.outage.Store(true)
		f.roll("2")
		f.Advance(30 * time.Second)
		const overrule = `run "rollout continue fleet/web -n default"`
		require.Contains(t, message(f.set(), "Progressing"), `see "explain fleet/web -n default" before you `+overrule)
		require.Contains(t, message(f.awaitOutcome(), "Stalled"), "to proceed without that evidence, "+overrule)
	})
}

func TestAWorseTemplateGivesWayToTheStableOne(t *testing.T) {
	testenv.Long(t)
	all := kindsOfSets()
	all["no surge"] = setSpec{Replicas: new(int32(3)), MaxSurge: amount("0")}
	all["a proof shorter than a report"] = setSpec{Replicas: new(int32(3)), MinReadySeconds: 1}
	for name, spec := range all {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				s := newSite(f, spec, agent.Needs{})
				bounds := f.observe()
				f.roll("500")
				s.awaitVerdict()
				s.failed.Store(0)
				f.Advance(5 * time.Second)
				s.requireWorse()
				require.Zero(t, s.failed.Load())
				require.Contains(t, message(f.set(), "Stalled"), "the set has gone back")
				require.Equal(t, map[string]int{"1": 3}, f.tally(version))
				require.GreaterOrEqual(t, bounds().fewestAvailable, 2)
				require.Equal(t, "500", f.set().Spec.Template.Spec.Version)
				require.Zero(t, f.set().Status.UpdatedReplicas)
			})
		})
	}
}

func TestAVerdictLastsUntilItIsOverruled(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{Replicas: new(int32(2))}, agent.Needs{})
		f.roll("500")
		s.awaitVerdict()
		written := f.set().ResourceVersion
		f.Advance(6 * time.Second)
		require.Equal(t, written, f.set().ResourceVersion, "reports cause no write")
		s.stop()

		f.RestartControlPlane()
		for _, paused := range []bool{true, false} {
			f.change(func(s *setSpec) { s.Paused, s.Replicas = paused, new(int32(3)) })
			f.Advance(5 * time.Second)
		}
		s.requireWorse()
		require.Equal(t, map[string]int{"1": 3}, f.tally(version))

		require.ErrorContains(t, f.annotate(agentapi.ContinueAnnotation, "yes"), "must be the number of a revision")
		require.NoError(t, f.annotate(agentapi.ContinueAnnotation, "2"))
		done := f.await("RolloutComplete")
		require.Equal(t, map[string]string{"1": "Complete", "500": "Overruled"}, f.results())
		require.Regexp(t, `^\d+ of \d+ requests failed, against 0 of \d+$`, done.Status.History[1].Message)
		require.Nil(t, meta.FindStatusCondition(done.Status.Conditions, agentapi.TemplateAccepted))
		f.change(func(s *setSpec) { s.Replicas = new(int32(1)) })
		f.await("RolloutComplete")
		f.roll("2")
		require.Equal(t, done.Status.History[1].Message, f.await("RolloutComplete").Status.History[1].Message)
		require.Equal(t, "Overruled", f.results()["500"])
	})
}

func TestATemplateThatFailsRequestsAfterItsProofGoesBack(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{Replicas: new(int32(4)), MinReadySeconds: 8}, agent.Needs{})
		f.roll("late")
		f.Advance(12 * time.Second)
		var busy *server
		for _, unit := range f.servers() {
			if version(unit) == "late" {
				busy = unit
			}
		}
		f.setBusy(true, busy)
		s.broken.Store(true)
		s.awaitVerdict()
		s.requireWorse()
		require.Equal(t, map[string]int{"1": 4, "late": 1}, f.tally(version))
		f.undisturbed(busy)

		f.setBusy(false, busy)
		f.roll("2")
		f.await("RolloutComplete")
		require.Equal(t, map[string]string{"1": "Complete", "late": "Worse", "2": "Complete"}, f.results())
	})
}

func TestAUnitWithLastingDataIsNotStoppedToGoBack(t *testing.T) {
	testenv.Long(t)
	for name, spec := range map[string]setSpec{"ordered": orderedSpec(3), "perAgent": {PerAgent: true}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				s := newSite(f, spec, agent.Needs{Data: agent.Data{Keep: true}})
				f.roll("500")
				s.awaitVerdict()
				s.requireWorse()
				require.Contains(t, message(f.set(), "Stalled"), "1 of its units stay")
				require.Equal(t, map[string]int{"1": 2, "500": 1}, f.tally(version))
				for _, unit := range f.servers() {
					if version(unit) == "500" {
						require.Contains(t, message(f.set(), "Stalled"), "such as "+unit.Name)
						require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), unit.Namespace, unit.Name))
					}
				}
				f.Advance(5 * time.Second)
				require.Equal(t, map[string]int{"1": 3}, f.tally(version))
			})
		})
	}
}

func TestTheVerdictEndsTheComparison(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, orderedSpec(3), agent.Needs{Data: agent.Data{Keep: true}})
		s.broken.Store(true)
		f.roll("late")
		s.awaitVerdict()
		s.failed.Store(0)
		f.Advance(time.Minute)
		require.Equal(t, map[string]int{"1": 2, "late": 1}, f.tally(version))
		require.LessOrEqual(t, s.failed.Load(), int32(2), "the trials among 240 requests")

		// A gateway that starts later needs four failures to find the unit sick.
		s.stop()
		s.failed.Store(0)
		s.startClients(usualGap)
		f.Advance(time.Minute)
		require.LessOrEqual(t, s.failed.Load(), int32(4+2))

		// After a repair, the trials bring the unit back.
		s.broken.Store(false)
		f.Advance(time.Minute)
		s.broken.Store(true)
		s.failed.Store(0)
		f.Advance(time.Minute)
		require.GreaterOrEqual(t, s.failed.Load(), int32(4))

		s.stop()
		require.NoError(t, f.annotate(agentapi.ContinueAnnotation, "2"))
		f.await("RolloutComplete")
		for _, unit := range f.servers() {
			require.NotContains(t, unit.Annotations, agentapi.WorseAnnotation)
		}
	})
}

// A leader of release 8f0d9d3b leaves the marks when it completes a rollout that was told to continue.
func TestAStableTemplateIsNotMarkedWorse(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		newDevices(f, 1, 1, false)
		f.create(setSpec{Replicas: new(int32(1))})
		f.roll("2") // it finds no agent
		stable := f.servers()[slices.IndexFunc(f.servers(), func(s *server) bool { return version(s) == "1" })]
		_, err := client.For(f.Client(), servers).Mutate(t.Context(), stable.Namespace, stable.Name, func(s *server) error {
			metav1.SetMetaDataAnnotation(&s.ObjectMeta, agentapi.WorseAnnotation, "true")
			return nil
		})
		require.NoError(t, err)
		agenttest.WaitFor(f.Fleet, servers, stable.Namespace, stable.Name, func(s *server) bool { return !agentapi.MarkedWorse(s) })
	})
}

func TestAUnitOfAWorseTemplateLetsNoGoodOneStop(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, orderedSpec(3), agent.Needs{Data: agent.Data{Keep: true}})
		f.roll("500")
		s.awaitVerdict()
		s.stop()
		f.Advance(time.Minute)
		units := f.servers()
		good, bad := units[0], units[2]
		require.Equal(t, []string{"1", "500"}, []string{version(good), version(bad)})

		declared := declaredSets(t)
		remark := bad.Name + ` does not count, because its template fails requests: run "rollout undo fleet/web -n default"`
		require.ErrorContains(t, declared.Disrupt(t.Context(), f.Client(), good, stopNothing), remark)
		require.NoError(t, declared.Disrupt(t.Context(), f.Client(), bad, stopNothing))
		awaited, err := declared.AwaitedForRestart(t.Context(), f.Client(), good) // a move of its data asks the same
		require.NoError(t, err)
		require.Contains(t, awaited, remark)
		awaited, err = declared.AwaitedForRestart(t.Context(), f.Client(), bad)
		require.NoError(t, err)
		require.Empty(t, awaited)

		for _, unit := range []*server{good, bad} {
			_, err := client.For(f.Client(), servers).Mutate(t.Context(), unit.Namespace, unit.Name, func(s *server) error {
				metav1.SetMetaDataAnnotation(&s.ObjectMeta, agentapi.ProposedRestartAnnotation, agentapi.RunID(s.Status.Fence, 1))
				return nil
			})
			require.NoError(t, err)
			f.Advance(time.Minute)
		}
		require.Equal(t, []int32{1, 2}, f.starts(good, bad))

		require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), bad.Namespace, bad.Name))
		f.Advance(time.Minute)
		require.Equal(t, []int32{2}, f.starts(good))
	})
}

func TestTheRemedyOfAnOwnedSetNamesItsOwner(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{Replicas: new(int32(3))}, agent.Needs{})
		owner, err := client.For(f.Client(), hosts).Get(t.Context(), "", hostOf(f.servers()[0]))
		require.NoError(t, err)
		_, err = client.For(f.Client(), sets).Mutate(t.Context(), "default", "web", func(owned *set) error {
			return controller.Own(owner, owned, hosts.Kind())
		})
		require.NoError(t, err)
		f.roll("500")
		s.awaitVerdict()
		require.Contains(t, message(f.set(), "Stalled"), "correct the template through Host "+owner.Name)
		require.NotContains(t, message(f.set(), "Stalled"), "rollout undo")

		explanation, err := f.ControlPlane().ExplainObject(t.Context(), f.set())
		require.NoError(t, err)
		require.Contains(t, explanation.String(), "Worse: revision 2")
	})
}

func TestRolloutsThatRequestsDoNotDelay(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct{ version, judged string }{
		"good": {version: "2", judged: "true"}, "opted out": {version: "500", judged: "false"},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				newSite(f, setSpec{Replicas: new(int32(3))}, agent.Needs{})
				require.ErrorContains(t, f.annotate(agentapi.JudgeRequestsAnnotation, "no"), `must be "true" or "false"`)
				require.NoError(t, f.annotate(agentapi.JudgeRequestsAnnotation, c.judged))
				f.roll(c.version)
				f.Advance(15 * time.Second)
				require.EqualValues(t, 2, f.set().Status.StableRevision, message(f.set(), "Progressing"))
			})
		})
	}
}

func TestTheLastStableUnitsAwaitTheVerdict(t *testing.T) {
	testenv.Long(t)
	for name, occupy := range map[string]func(*farm, *server){
		"busy":    func(f *farm, s *server) { f.setBusy(true, s) },
		"drained": func(f *farm, s *server) { f.changeOffer(hostOf(s), func(o *agent.Offer) { o.Evacuate = true }) },
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				s := newSite(f, setSpec{MinReadySeconds: 1}, agent.Needs{})
				old := f.servers()[0]
				f.roll("500")
				f.Advance(time.Second)
				occupy(f, old)
				for range 30 { // a drain does not wait for the verdict
					f.Advance(time.Second)
					require.Positive(t, f.tally(version)["1"], message(f.set(), "Progressing"))
				}
				s.awaitVerdict()
				s.requireWorse()
				require.Equal(t, map[string]int{"1": 1}, f.tally(version))
			})
		})
	}
}

func TestAVerdictDoesNotKeepAPastRejection(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.limit("count/servers.example.com", "4")
		s := newSite(f, setSpec{Replicas: new(int32(4))}, agent.Needs{})
		f.roll("500")
		s.awaitVerdict()
		f.Advance(30 * time.Second)
		s.requireWorse()
		require.Equal(t, map[string]int{"1": 4}, f.tally(version))
	}, withQuotas)
}

func TestARolloutWithoutStableUnitsAwaitsNoComparison(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{MinReadySeconds: 15, MaxSurge: amount("0"), MaxUnavailable: amount("1")}, agent.Needs{})
		s.flaky.Store(true)
		f.roll("2")
		f.Advance(6 * time.Second)
		require.Equal(t, map[string]int{"2": 1}, f.tally(version))
		f.roll("3")
		f.Advance(40 * time.Second)
		require.EqualValues(t, 3, f.set().Status.StableRevision, message(f.set(), "Progressing"))
	})
}

func TestAVerdictSaysWhatBlocksGoingBack(t *testing.T) {
	testenv.Long(t)
	for member, want := range map[string]string{
		"web-0": "web-2 stays while the agent of web-0 is offline",
		"web-2": "1 of its units stay on offline agents",
	} {
		t.Run(member, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				s := newSite(f, orderedSpec(3), agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}})
				f.roll("500")
				canary := agenttest.WaitFor(f.Fleet, servers, "default", "web-2", func(s *server) bool {
					return version(s) == "500" && s.Status.Ready
				})
				f.setBusy(true, canary)
				s.awaitVerdict()
				s.stop()
				unit, err := client.For(f.Client(), servers).Get(t.Context(), "default", member)
				require.NoError(t, err)
				s.agents[hostOf(unit)].Cut()
				agenttest.WaitFor(f.Fleet, servers, "default", member, func(s *server) bool { return s.Status.AgentLost })
				f.setBusy(false, canary)
				f.Advance(5 * time.Second)
				s.requireWorse()
				require.Contains(t, message(f.set(), "Stalled"), want)
			})
		})
	}
}
