package sets_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// newSevenDevices returns a set whose rollout takes 32 s if it replaces one unit at a time: 14 for the first, and 3 for each other.
func newSevenDevices(f *farm, spec setSpec) *devices {
	d := newDevices(f, 7, 2, false)
	d.program = runServer
	f.create(spec)
	f.Advance(15 * time.Second)
	return d
}

// switchOffUpdated rolls out a good template, and switches off the host of the first unit just after its proof.
func (d *devices) switchOffUpdated() string {
	d.roll("2")
	d.Advance(5 * time.Second)
	running := d.running()
	name := hostOf(running[slices.IndexFunc(running, func(s *server) bool { return version(s) == "2" })])
	d.Advance(9500 * time.Millisecond)
	d.switchOff(name)
	return name
}

func TestASilentAgentStopsARolloutBeforeItIsLost(t *testing.T) {
	perAgent := setSpec{PerAgent: true}
	for name, c := range map[string]struct {
		spec setSpec
		harm string
		lost int // those that have the template when the first is cut off
	}{
		"perAgent 11s":          {spec: perAgent, harm: "11s", lost: 1},
		"just after the proof":  {spec: perAgent, harm: "12500ms", lost: 1},
		"perAgent 15s":          {spec: perAgent, harm: "15s", lost: 2},
		"perAgent 20s":          {spec: perAgent, harm: "20s", lost: 4},
		"perAgent 30s":          {spec: perAgent, harm: "30s", lost: 7},
		"perAgent with a surge": {spec: setSpec{PerAgent: true, MaxSurge: amount("1")}, harm: "15s", lost: 2},
		"replicas":              {spec: setSpec{Replicas: new(int32(7))}, harm: "15s", lost: 4},
		"replicas, no surge":    {spec: setSpec{Replicas: new(int32(7)), MaxSurge: amount("0")}, harm: "15s", lost: 2},
		"ordered":               {spec: orderedSpec(7), harm: "15s", lost: 2},
		"minReadySeconds":       {spec: setSpec{PerAgent: true, MinReadySeconds: 30}, harm: "45s", lost: 2},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "perAgent 15s" {
				testenv.Long(t)
			}
			inFarm(t, func(t *testing.T, f *farm) {
				d := newSevenDevices(f, c.spec)
				f.roll("cuts " + c.harm)
				f.Advance(150 * time.Second)
				require.Len(t, d.lost(), c.lost)
				require.EqualValues(t, 1, f.set().Status.StableRevision)
			})
		})
	}
}

// provenUnits rolls out a good template to a set with minReadySeconds, and returns the units that have just passed their proof.
func (d *devices) provenUnits(minReady time.Duration) []*server {
	d.roll("2")
	d.Advance(minReady + 5*time.Second)
	return slices.DeleteFunc(d.running(), func(s *server) bool {
		return version(s) != "2" || time.Since(s.CreationTimestamp.Time) < minReady
	})
}

// withHostWriteDelay delays each write of a host, such as the one that shows its loss.
func withHostWriteDelay(delay time.Duration) func(*controlplane.Config) {
	wait := func(_ context.Context, r *admission.Request) error {
		if r.Kind.Is(hosts.Kind()) {
			time.Sleep(delay)
		}
		return nil
	}
	return func(cfg *controlplane.Config) {
		cfg.Admission = append(cfg.Admission, admission.Plugin{Name: "delay", Validate: wait})
	}
}

func TestASilentAgentDoesNotDelayTheRemovalOfACasualty(t *testing.T) {
	halts := setSpec{Replicas: new(int32(3)), MaxSurge: amount("2"), MaxUnavailable: amount("0")}
	tolerates := setSpec{Replicas: new(int32(5)), MaxSurge: amount("0"), MaxUnavailable: amount("2")}
	for name, c := range map[string]struct {
		spec  setSpec
		delay time.Duration
	}{
		"it halts the rollout":          {spec: halts},
		"it is tolerated":               {spec: tolerates},
		"the unit shows the loss first": {spec: halts, delay: 250 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var moved atomic.Int32
				d := newDevices(f, 7, 1, false)
				d.program = func(ctx context.Context, task *agent.Task[*server]) error {
					if !rungroup.Sleep(ctx, time.Second) { // the time in which a set can withdraw a casualty
						return nil
					}
					if task.Unit.Status.Starts > 1 {
						moved.Add(1)
					}
					return runUntilCrash(ctx, task)
				}
				c.spec.MinReadySeconds = 20
				f.create(c.spec)

				proven := d.provenUnits(20 * time.Second)
				require.Len(t, proven, 2)
				d.switchOff(hostOf(proven[0]))
				f.Advance(5 * time.Second)
				d.switchOff(hostOf(proven[1]))
				f.Advance(time.Minute)
				require.Len(t, f.set().Status.Casualties, 2)
				require.Zero(t, moved.Load())
			}, withAgentTimeout(12*time.Second), withHostWriteDelay(c.delay))
		})
	}
}

func TestADrainDuringAHaltedRolloutCountsNoSilentAgent(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		d := newDevices(f, 5, 1, false)
		f.create(setSpec{
			Replicas: new(int32(4)), MaxSurge: amount("0"), MaxUnavailable: amount("1"), MinAvailable: amount("3"), MinReadySeconds: 60,
		})
		proven := d.provenUnits(time.Minute)
		require.Len(t, proven, 1)
		hostWith := func(v string) string {
			running := d.running()
			return hostOf(running[slices.IndexFunc(running, func(s *server) bool { return version(s) == v && s.UID != proven[0].UID })])
		}
		d.switchOff(hostWith("2"))
		f.Advance(2 * time.Minute)
		require.Len(t, f.set().Status.Casualties, 1)

		d.switchOff(hostOf(proven[0]))
		f.Advance(3 * time.Second)
		f.changeOffer(hostWith("1"), func(o *agent.Offer) { o.Evacuate = true })
		f.Advance(10 * time.Second)
		require.Equal(t, 3, f.serving("1"))
	}, withAgentTimeout(40*time.Second))
}

func TestANewLeaderFindsASilentAgent(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		d := newSevenDevices(f, setSpec{PerAgent: true})
		f.roll("cuts 15s")
		f.Advance(25 * time.Second)
		f.RestartControlPlane()
		f.Advance(100 * time.Second)
		require.Len(t, d.lost(), 2)
	})
}

func TestWaysOutOfASilence(t *testing.T) {
	testenv.Long(t)
	for name, follow := range map[string]func(*devices, string){
		"the agent returns": func(d *devices, name string) { d.agents[name].Heal() },
		"rollout continue": func(d *devices, _ string) {
			require.NoError(d.t, d.annotate("agent.keelson.dev/continue-revision", "2"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				d := newSevenDevices(f, setSpec{PerAgent: true})
				silent := d.switchOffUpdated()
				f.Advance(7 * time.Second)
				require.Equal(t, 5, f.serving("1"))
				const advice = ` has stopped responding.*"rollout continue fleet/web -n default"`
				require.Regexp(t, silent+advice, message(f.set(), "Progressing"))
				follow(d, silent)
				f.Advance(30 * time.Second)
				require.EqualValues(t, 2, f.set().Status.StableRevision, message(f.set(), "Progressing"))
			})
		})
	}
}

func TestASilentAgentWithinTheBudgetOnlyPostponesTheEnd(t *testing.T) {
	testenv.Long(t)
	one, two := amount("1"), amount("2")
	for name, spec := range map[string]setSpec{
		"perAgent":           {PerAgent: true, MaxUnavailable: two},
		"replicas":           {Replicas: new(int32(6)), MaxSurge: one, MaxUnavailable: two},
		"replicas, no surge": {Replicas: new(int32(7)), MaxSurge: amount("0"), MaxUnavailable: two},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				spec.ProgressDeadlineSeconds = 30
				d := newSevenDevices(f, spec)
				d.switchOffUpdated()
				f.Advance(90 * time.Second)
				require.Zero(t, f.tally(version)["1"], message(f.set(), "Progressing"))
				require.EqualValues(t, 1, f.set().Status.StableRevision)
				ended := agenttest.WaitFor(f.Fleet, sets, "default", "web", func(s *set) bool {
					return s.Status.History[1].Result != "InProgress"
				})
				require.Equal(t, "Complete", ended.Status.History[1].Result, message(ended, "Progressing"))
			}, withAgentTimeout(3*time.Minute))
		})
	}
}

func withAgentTimeout(timeout time.Duration) func(*controlplane.Config) {
	return func(cfg *controlplane.Config) { cfg.Agents[0].Timeout = timeout }
}
