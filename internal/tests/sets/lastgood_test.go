package sets_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// deleteFirstVersion deletes the units of version 1, and leaves time to replace them.
func (f *farm) deleteFirstVersion() {
	for _, unit := range f.servers() {
		if version(unit) == "1" {
			require.NoError(f.t, client.IgnoreNotFound(client.For(f.Client(), servers).Delete(f.t.Context(), unit.Namespace, unit.Name)))
		}
	}
	f.Advance(15 * time.Second)
}

func TestABadTemplateTakesNoMachinesInAnOutage(t *testing.T) {
	surge := setSpec{PerAgent: true, MaxSurge: amount("1")}
	for name, c := range map[string]struct {
		spec    setSpec
		down    string // the machines of the outage
		exits   bool   // their units end, instead of being unready
		unused  bool   // no unit has ever worked on the machine d, so the set has no stable template
		serving int    // during the outage
	}{
		"all are down":        {spec: setSpec{PerAgent: true}, down: "abcd"},
		"all exit":            {spec: setSpec{PerAgent: true}, down: "abcd", exits: true},
		"with a surge":        {spec: surge, down: "abcd"},
		"one is left":         {spec: setSpec{PerAgent: true}, down: "bcd", serving: 1},
		"half are left":       {spec: setSpec{PerAgent: true}, down: "cd", serving: 2},
		"one is down":         {spec: setSpec{PerAgent: true}, down: "d", serving: 2},
		"no stable template":  {spec: setSpec{PerAgent: true}, down: "abcd", unused: true},
		"replicas":            {spec: setSpec{Replicas: new(int32(4))}, down: "abcd"},
		"replicas, that exit": {spec: setSpec{Replicas: new(int32(4))}, down: "abcd", exits: true},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "all are down" {
				testenv.Long(t)
			}
			inFarm(t, func(t *testing.T, f *farm) {
				var outage atomic.Bool
				for _, host := range []string{"a", "b", "c", "d"} {
					f.addHostThatRuns(host, 2, func(ctx context.Context, task *agent.Task[*server]) error {
						for ready := false; rungroup.Sleep(ctx, time.Second); {
							down := (outage.Load() && strings.Contains(c.down, host)) || (c.unused && host == "d")
							if down && c.exits {
								return errors.New("no database")
							}
							if want := version(task.Unit) == "1" && !down; want != ready {
								ready = want
								_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = want }) // fails only if the unit is stopped
							}
						}
						return nil
					})
				}
				c.spec.ProgressDeadlineSeconds = 200 // beyond the back-off of units that exit
				f.submit(c.spec)
				f.Advance(15 * time.Second)
				before := f.serving("1")

				outage.Store(true)
				f.Advance(70 * time.Second)
				f.roll("hangs")
				if f.Advance(30 * time.Second); c.unused { // its outages count from the change of the template
					f.Advance(35 * time.Second)
				}
				require.Equal(t, c.serving, f.serving("1"))

				outage.Store(false)
				f.await("ProgressDeadlineExceeded")
				require.GreaterOrEqual(t, f.serving("1"), before-1)
			})
		})
	}
}

func TestUnitsThatAreCreatedAgainGetTheStableTemplate(t *testing.T) {
	deletion := func(f *farm) { f.deleteFirstVersion() }
	scaling := func(f *farm) {
		size := *f.set().Spec.Replicas
		f.resizeTo(0)
		f.resizeTo(size)
		f.Advance(10 * time.Second)
	}
	one, three := setSpec{Replicas: new(int32(1))}, setSpec{Replicas: new(int32(3))}
	for name, c := range map[string]struct {
		spec    setSpec
		trigger func(*farm)
		serving int
	}{
		"one replica is deleted": {spec: one, trigger: deletion, serving: 1},
		"one replica is scaled":  {spec: one, trigger: scaling, serving: 1},
		"replicas are deleted":   {spec: three, trigger: deletion, serving: 3},
		"replicas are scaled":    {spec: three, trigger: scaling, serving: 3},
		"spares are deleted":     {spec: spareSpec("3", 0, 9), trigger: deletion, serving: 3},
		"members are deleted":    {spec: orderedSpec(3), trigger: deletion, serving: 2},
		"members are scaled":     {spec: orderedSpec(3), trigger: scaling, serving: 2},
		"perAgent":               {spec: setSpec{PerAgent: true}, trigger: deletion, serving: 2},
		"perAgent with a surge":  {spec: setSpec{PerAgent: true, MaxSurge: amount("1")}, trigger: deletion, serving: 2},
	} {
		for _, stalled := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", stalled=", stalled), func(t *testing.T) {
				if !strings.HasPrefix(name, "one") {
					testenv.Long(t)
				}
				inFarm(t, func(t *testing.T, f *farm) {
					f.addThreeHosts(runServer)
					spec := c.spec
					spec.ProgressDeadlineSeconds = 60
					f.create(spec)
					f.roll("hangs")
					if f.Advance(5 * time.Second); stalled {
						f.await("ProgressDeadlineExceeded")
					}
					c.trigger(f)
					require.GreaterOrEqual(t, f.serving("1"), c.serving)

					f.await("ProgressDeadlineExceeded")
					if f.Advance(5 * time.Second); spec.MaxSurge != nil {
						require.Equal(t, 3, f.serving("1"), "also beside the unit that hangs")
					}
					f.roll("2")
					f.await("RolloutComplete")
				})
			})
		}
	}
}

// Such a set is empty for a moment in each rollout. It would stop a stable unit again at once, and with it a whole gang.
func TestASetThatStopsAllUnitsFirstDoesNotRefillWhenEmpty(t *testing.T) {
	gang, exclusive := agent.Needs{Gang: "g", GangSize: 3, WholeGang: true}, agent.Needs{Policy: agent.Policy{OnLost: agent.Exclusive}}
	for name, c := range map[string]struct {
		replicas      int32
		before, after agent.Needs
	}{
		"a whole gang":           {replicas: 3, before: gang, after: gang},
		"to a whole gang":        {replicas: 3, after: gang},
		"from a whole gang":      {replicas: 3, before: gang},
		"from an Exclusive unit": {replicas: 1, before: exclusive},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				e := newEnsemble(f, "a", "b", "c", "d")
				spec := setSpec{Replicas: &c.replicas}
				spec.Template.Spec.Needs = c.before
				f.create(spec)
				f.change(func(s *setSpec) { s.Template.Spec.Version, s.Template.Spec.Needs = "hangs", c.after })
				f.Advance(5 * time.Second)
				f.resizeTo(0)
				e.history()

				f.resizeTo(c.replicas)
				require.Regexp(t, fmt.Sprintf(`^(\+\S+@hangs ?){%d}$`, c.replicas), e.history())
			})
		})
	}
}

func TestAnOrderedSetThatGrowsTriesATemplateOnItsLastMember(t *testing.T) {
	for _, bad := range []string{"fails", "hangs"} {
		t.Run(bad, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				e := newEnsemble(f, "a", "b", "c")
				f.create(orderedSpec(3))
				f.roll(bad)
				f.Advance(5 * time.Second)
				f.resizeTo(0)
				e.history()

				f.resizeTo(3)
				require.Regexp(t, `^\+0@1 \+1@1 \+2@`+bad, e.history())
				f.await("ProgressDeadlineExceeded")
				require.NotRegexp(t, "[01]@", e.history())
			})
		})
	}
}

func TestAnOrderedSetThatCannotGrowGetsItsRepair(t *testing.T) {
	for name, c := range map[string]struct {
		overruled bool
		within    time.Duration
	}{
		"after a short outage": {within: 90 * time.Second},
		"on request":           {within: 30 * time.Second, overruled: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var obsolete atomic.Bool
				f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
					if obsolete.Load() && version(task.Unit) == "1" {
						return errors.New("this version no longer starts")
					}
					return runServer(ctx, task)
				})
				f.create(orderedSpec(1))
				obsolete.Store(true)
				f.change(func(s *setSpec) { s.Replicas = new(int32(3)) })
				f.Advance(time.Second)

				f.roll("2")
				if c.overruled {
					require.NoError(t, f.annotate(agentapi.ContinueAnnotation, "2"))
				}
				f.Advance(c.within)
				require.GreaterOrEqual(t, f.serving("2"), 1)
				f.await("RolloutComplete")
			})
		})
	}
}

func TestADeletionLeavesNoSetToATemplateThatServesNoRequest(t *testing.T) {
	testenv.Long(t)
	for name, spec := range map[string]setSpec{"replicas": {}, "ordered": orderedSpec(2), "perAgent": {PerAgent: true}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				spec.MinReadySeconds = 1
				newSiteWithGap(f, spec, agent.Needs{}, 2*time.Second)
				f.roll("mute")
				f.Advance(15 * time.Second)
				f.deleteFirstVersion()
				require.Positive(t, f.serving("1"), message(f.set(), "Progressing"))
			})
		})
	}
}

func TestAMistypedSelectorDoesNotKeepUnitsFromBeingCreatedAgain(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addThreeHosts(runServer)
		f.create(setSpec{PerAgent: true})
		f.change(func(s *setSpec) { s.Template.Spec.Needs.Selector = map[string]string{"zone": "typo"} })
		f.Advance(5 * time.Second)
		f.deleteFirstVersion()
		require.Equal(t, 3, f.serving("1"))
	})
}

func TestAStableTemplateThatIsRejectedDoesNotBlockItsRepair(t *testing.T) {
	var banned atomic.Bool
	ban := admission.Plugin{Name: "ban", Validate: func(_ context.Context, r *admission.Request) error {
		if unit, ok := r.Object.(*server); ok && r.Verb == client.Create {
			if banned.Load() && version(unit) == "1" {
				return errors.New("this version is banned")
			}
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 4)
		f.create(setSpec{Replicas: new(int32(2))})
		banned.Store(true)
		f.deleteFirstVersion()
		f.roll("2")
		f.await("RolloutComplete")
	}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{ban} })
}

func TestATemplateThatHasStalledDoesNotTakeTheOnlyUnitAgain(t *testing.T) {
	for name, spec := range map[string]setSpec{
		"no surge": {MaxSurge: amount("0"), MaxUnavailable: amount("1")}, "ordered": orderedSpec(1), "perAgent": {PerAgent: true},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "no surge" {
				testenv.Long(t)
			}
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 2)
				spec.ProgressDeadlineSeconds = 30
				f.create(spec)
				f.roll("hangs")
				f.await("ProgressDeadlineExceeded")
				for range 2 {
					f.roll("1")
					f.await("RolloutComplete")
					stable := f.running()
					f.roll("hangs")
					f.Advance(5 * time.Second)
					f.undisturbed(stable...)
					require.Contains(t, message(f.set(), "Stalled"), "has stalled before")
				}

				require.NoError(t, f.annotate(agentapi.ContinueAnnotation, "6"))
				f.Advance(5 * time.Second)
				require.Equal(t, map[string]int{"hangs": 1}, f.tally(version))
			})
		})
	}
}
