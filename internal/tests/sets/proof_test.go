package sets_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// kindsOfSets returns sets that have three units on three agents.
func kindsOfSets() map[string]setSpec {
	return map[string]setSpec{
		"replicas": {Replicas: new(int32(3))}, "spare": spareSpec("3", 0, 9), "ordered": orderedSpec(3),
		"perAgent": {PerAgent: true}, "perAgent with a surge": {PerAgent: true, MaxSurge: amount("1")},
	}
}

func (f *farm) addThreeHosts(run func(context.Context, *agent.Task[*server]) error) map[string]*agenttest.Agent {
	added := map[string]*agenttest.Agent{}
	for _, name := range []string{"a", "b", "c"} {
		added[name] = f.addHostThatRuns(name, 4, run)
	}
	return added
}

// serving counts the available units of a version.
func (f *farm) serving(version string) int {
	return f.tally(func(s *server) string { return fmt.Sprint(s.Spec.Version, s.Status.Available()) })[version+"true"]
}

func TestTemplateThatCrashesWhenReady(t *testing.T) {
	testenv.Long(t)
	for name, spec := range kindsOfSets() {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addThreeHosts(runUntilCrash)
				spec.ProgressDeadlineSeconds = 30
				f.create(spec)
				f.roll("9s")
				f.Advance(5 * time.Second)
				require.Contains(t, message(f.set(), "Progressing"), "has to stay ready for 10s")
				f.RestartControlPlane()
				require.EqualValues(t, 1, f.await("ProgressDeadlineExceeded").Status.StableRevision)
				require.GreaterOrEqual(t, f.serving("1"), 2)
			})
		})
	}
}

func TestMinAvailableProtectsAUnitInItsProof(t *testing.T) {
	for name, disrupt := range map[string]func(*farm){
		"rollout": func(f *farm) { f.roll("3") },
		"drain":   (*farm).evacuateA,
		"preempt": func(f *farm) { f.addUrgent("urgent") },
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("b", 1)
				f.create(setSpec{Replicas: new(int32(1)), MinAvailable: amount("1"), MaxUnavailable: amount("1")})
				old := f.servers()[0]
				f.changeOffer("b", func(o *agent.Offer) { o.Unschedulable = true })
				f.addHost("a", 1)
				f.roll("2")
				f.Advance(3 * time.Second)
				require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), old.Namespace, old.Name))
				f.Advance(2 * time.Second)
				last := f.running()
				require.Len(t, last, 1)
				disrupt(f)
				f.Advance(4 * time.Second)
				f.undisturbed(last...)
			})
		})
	}
}

func TestWhichTemplatesNeedAProof(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 9, runUntilCrash)
		proofs := func(version string) int {
			start := time.Now()
			f.roll(version)
			f.await("RolloutComplete")
			return int(time.Since(start) / (10 * time.Second))
		}
		f.create(setSpec{Replicas: new(int32(4))})
		require.Equal(t, 1, proofs("2"), "only the first unit waits")
		require.Equal(t, 1, proofs("3"))
		require.Equal(t, 0, proofs("2"))
		require.Equal(t, 1, proofs("1"), "it was replaced before any unit had lasted")
	})
}

func TestTemplateThatTakesItsAgentDown(t *testing.T) {
	testenv.Long(t)
	all := kindsOfSets()
	all["minReadySeconds"] = setSpec{PerAgent: true, MinReadySeconds: 60}
	for name, spec := range all {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				victims := make(chan string, 100)
				agents := f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
					if version(task.Unit) == "harms" {
						defer time.AfterFunc(2*time.Second, func() { victims <- hostOf(task.Unit) }).Stop()
					}
					return runUntilCrash(ctx, task)
				})
				spec.ProgressDeadlineSeconds = 120
				f.create(spec)
				f.roll("harms")
				victim := <-victims
				agents[victim].Cut()
				f.Advance(70 * time.Second)
				f.RestartControlPlane()
				s := f.await("ProgressDeadlineExceeded")
				require.Empty(t, victims)
				require.Contains(t, message(s, "Stalled"), "the agent "+victim+" has failed since it got this template")
				require.GreaterOrEqual(t, f.serving("1"), 2)
			})
		})
	}
}

func TestRolloutContinuesWhenTheFailedAgentReturns(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addThreeHosts(runUntilCrash)["a"]
		f.create(setSpec{PerAgent: true})
		f.roll("2")
		f.Advance(2 * time.Second)
		a.Stop()
		require.NoError(t, a.Wait())
		f.Advance(20 * time.Second)
		require.Equal(t, 2, f.serving("1"))
		a.Restart()
		f.await("RolloutComplete")
		require.Equal(t, 3, f.serving("2"))
	})
}

func TestAgentThatWasLostEarlierHaltsNoUndo(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		lost := f.addHost("lost", 1)
		spec := setSpec{Replicas: new(int32(1))}
		spec.Template.Spec.Needs.Policy.MaxStarts = 1
		f.create(spec)
		f.claim("", nil)
		f.addHost("b", 4)
		f.change(func(s *setSpec) { s.Replicas, s.Template.Spec.Version = new(int32(2)), "2" })
		f.Advance(15 * time.Second)
		lost.Crash()
		f.await("RolloutComplete")
		f.roll("1")
		f.Advance(time.Minute)
		require.EqualValues(t, 3, f.set().Status.StableRevision, message(f.set(), "Progressing"))
	})
}

func TestAgentThatLeavesHaltsNoRollout(t *testing.T) {
	testenv.Long(t)
	for name, spec := range kindsOfSets() {
		if spec.PerAgent { // its unit cannot try the template elsewhere
			continue
		}
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				canaries := make(chan string, 100)
				agents := f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
					if version(task.Unit) == "2" {
						canaries <- hostOf(task.Unit)
					}
					return runUntilCrash(ctx, task)
				})
				spec.ProgressDeadlineSeconds = 30
				f.create(spec)
				f.roll("2")
				leaving := agents[<-canaries].Agent()
				f.Advance(2 * time.Second)
				require.NoError(t, leaving.Leave(t.Context()))
				f.Advance(time.Minute)
				require.EqualValues(t, 2, f.set().Status.StableRevision, message(f.set(), "Progressing"))
			})
		})
	}
}

func TestProofTellsWhyItBeganAgain(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 2, runUntilCrash)
		f.createWithNeeds(setSpec{}, agent.Needs{Policy: agent.Policy{Restart: agent.Always}})
		f.roll("5s")
		f.Advance(8 * time.Second)
		require.Contains(t, message(f.set(), "Progressing"), "its start 1 ended with: crashed")
	})
}

func TestRolloutThroughAConversionThatDropsTheProof(t *testing.T) {
	lossy := func(s *server) (*server, error) {
		s = servers.Copy(s)
		s.Status.Keelson = nil
		return s, nil
	}
	alpha := kind.Must(kind.Define[serverSpec, serverStatus]("example.com/v1alpha1", "Server"))
	alpha = alpha.Version(kind.Conversions(servers, lossy, lossy))
	inFarm(t, func(t *testing.T, f *farm) {
		h := hosts.New()
		h.Name, h.Spec.Offer.Resources = "a", agent.Resources{"slots": 3}
		runner := agent.Runner[*server]{Kind: alpha, Run: runUntilCrash}
		f.AddAgent(agent.Config{Kind: hosts.Kind(), Object: h, Runners: []agent.AnyRunner{runner}})
		f.create(setSpec{Replicas: new(int32(2))})
		f.roll("2")
		f.Advance(30 * time.Second)
		require.EqualValues(t, 2, f.set().Status.StableRevision, message(f.set(), "Progressing"))
	}, func(cfg *controlplane.Config) { cfg.Kinds = append(cfg.Kinds, alpha.Kind()) })
}

func TestChangesDuringAProof(t *testing.T) {
	testenv.Long(t)
	for name, spec := range kindsOfSets() {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addThreeHosts(runUntilCrash)
				spec.Template.Spec.Needs.Policy.Restart = agent.Always
				f.create(spec)
				for _, next := range []string{"9s", "8s", "9s", "1", "8s"} {
					f.roll(next)
					for _, paused := range []bool{true, false} {
						f.Advance(7 * time.Second)
						f.change(func(s *setSpec) { s.Paused = paused })
						require.GreaterOrEqual(t, f.serving("1"), 2, next)
					}
				}
				f.roll("2")
				f.await("RolloutComplete")
				require.Equal(t, 3, f.serving("2"))
			})
		})
	}
}

func TestBadTemplateDuringRepeatedOutages(t *testing.T) {
	testenv.Long(t)
	for name, spec := range kindsOfSets() {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
					for ready := true; ctx.Err() == nil; ready = !ready {
						report := func(s *server) { s.Status.Ready = ready && version(s) == "1" }
						_ = task.UpdateStatus(ctx, report) // fails only if the unit is stopped
						rungroup.Sleep(ctx, 4*time.Second)
					}
					return nil
				})
				f.create(spec)
				f.roll("hangs")
				f.Advance(34 * time.Second)
				require.GreaterOrEqual(t, f.tally(version)["1"], 2)
			})
		})
	}
}

func TestBadTemplateDuringAShortOutage(t *testing.T) {
	testenv.Long(t)
	for name, spec := range kindsOfSets() {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var outage atomic.Bool
				f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
					for ready := false; rungroup.Sleep(ctx, time.Second); {
						if want := version(task.Unit) == "1" && !outage.Load(); want != ready {
							ready = want
							_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = want }) // fails only if the unit is stopped
						}
					}
					return nil
				})
				spec.ProgressDeadlineSeconds = 90
				f.create(spec)
				outage.Store(true)
				f.Advance(2 * time.Second)
				f.roll("hangs")
				f.Advance(30 * time.Second)
				outage.Store(false)
				f.await("ProgressDeadlineExceeded")
				require.GreaterOrEqual(t, f.serving("1"), 2)
			})
		})
	}
}

func TestAgentThatFailsLateInARollout(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		agents := f.addThreeHosts(runUntilCrash)
		f.create(setSpec{PerAgent: true, MinReadySeconds: 20, ProgressDeadlineSeconds: 120})
		f.roll("2")
		f.Advance(25 * time.Second)
		agents["b"].Cut()
		require.Contains(t, message(f.await("ProgressDeadlineExceeded"), "Stalled"), "the agent b has failed")
		require.Equal(t, 1, f.serving("1"))
	})
}

func TestUnitsStayAwakeForTheirProof(t *testing.T) {
	testenv.Long(t)
	for name, spec := range kindsOfSets() {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addThreeHosts(runUntilCrash)
				spec.ProgressDeadlineSeconds = 30
				f.createWithNeeds(spec, agent.Needs{Ports: []agent.Port{{Name: "web"}}, SleepAfter: time.Second})
				f.Advance(5 * time.Second)
				f.roll("5s")
				f.await("ProgressDeadlineExceeded")
				require.GreaterOrEqual(t, f.tally(version)["1"], 2)
				f.roll("2")
				f.await("RolloutComplete")
				f.Advance(5 * time.Second)
				require.Empty(t, f.running())
			})
		})
	}
}

func TestClaimsPreferProvenUnits(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 9, runUntilCrash)
		f.create(setSpec{Replicas: new(int32(2))})
		f.roll("2")
		f.Advance(5 * time.Second)
		f.change(func(s *setSpec) { s.Paused = true })
		require.Equal(t, "1", version(f.claim("", nil)))
		f.Advance(10 * time.Second)
		require.Equal(t, "2", version(f.claim("", nil)))
	})
}

func TestPoolUnderLoadProvesATemplate(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 9)
		f.create(spareSpec("1", 0, 9))
		f.roll("2")
		for range 15 { // no unit lives for as long as a proof takes
			claimed := f.claimMany(2)
			f.Advance(time.Second)
			for _, s := range claimed {
				f.releaseClaim(s)
			}
		}
		require.EqualValues(t, 2, f.set().Status.StableRevision)
	})
}

func TestSurgeOfAnExclusiveSingleton(t *testing.T) {
	for name, c := range map[string]struct {
		spec setSpec
		want extremes
	}{
		"default":          {setSpec{}, extremes{1, 0}},
		"maxUnavailable 1": {setSpec{MaxUnavailable: amount("1")}, extremes{1, 0}},
		"maxUnavailable 0": {setSpec{MaxUnavailable: amount("0")}, extremes{2, 1}},
		"minAvailable":     {setSpec{MinAvailable: amount("1")}, extremes{2, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 2)
				c.spec.Template.Spec.Needs.Policy.OnLost = agent.Exclusive
				f.create(c.spec)
				bounds := f.observe()
				f.roll("2")
				f.Advance(2 * time.Second)
				require.Equal(t, c.want.fewestAvailable > 0, meta.IsStatusConditionTrue(f.set().Status.Conditions, "Available"))
				f.await("RolloutComplete")
				require.Equal(t, c.want, bounds())
			})
		})
	}
}
