package sets_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// devices is a farm whose hosts are cut off by a unit with a version such as "cuts 45s".
type devices struct {
	*farm
	agents  map[string]*agenttest.Agent
	program func(context.Context, *agent.Task[*server]) error

	// cutting is held during a Cut, which calls synctest.Wait. Only one goroutine may, and it would wait for one that is blocked on a mutex.
	cutting chan struct{}

	mu  sync.Mutex
	cut map[string]bool
}

func newDevices(f *farm, n int, slots int64, ephemeral bool) *devices {
	d := &devices{farm: f, agents: map[string]*agenttest.Agent{}, cutting: make(chan struct{}, 1), cut: map[string]bool{}}
	d.program = runUntilCrash
	runners := []agent.AnyRunner{agent.Runner[*server]{Kind: servers, Run: d.run}}
	for i := range n {
		h := hosts.New()
		h.Name, h.Spec.Offer.Resources = fmt.Sprint("d", i), agent.Resources{"slots": slots}
		d.agents[h.Name] = f.AddAgent(agent.Config{Kind: hosts.Kind(), Object: h, Runners: runners, Ephemeral: ephemeral})
	}
	return d
}

func (d *devices) run(ctx context.Context, task *agent.Task[*server]) error {
	if text, cuts := strings.CutPrefix(version(task.Unit), "cuts "); cuts {
		delay, _ := time.ParseDuration(text)
		delay += time.Nanosecond // Advance calls synctest.Wait too
		defer time.AfterFunc(delay, func() { d.switchOff(hostOf(task.Unit)) }).Stop()
	}
	return d.program(ctx, task)
}

func (d *devices) switchOff(name string) {
	d.mu.Lock()
	d.cut[name] = true
	d.mu.Unlock()
	d.cutting <- struct{}{}
	d.agents[name].Cut()
	<-d.cutting
}

func (d *devices) lost() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.cut))
}

// switchOffCanary rolls out a good template, and switches off the host of one of its units during the proof.
func (d *devices) switchOffCanary() *server {
	d.roll("2")
	d.Advance(3 * time.Second)
	running := d.running()
	canary := running[slices.IndexFunc(running, func(s *server) bool { return version(s) == "2" })]
	d.switchOff(hostOf(canary))
	return canary
}

func TestDevicesCanBeSwitchedOffTogether(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		d := newDevices(f, 2, 1, false)
		var cuts sync.WaitGroup
		for name := range d.agents {
			cuts.Go(func() { d.switchOff(name) })
		}
		cuts.Wait()
		require.Equal(t, []string{"d0", "d1"}, d.lost())
	})
}

func TestHarmAfterTheProofHaltsARollout(t *testing.T) {
	testenv.Long(t)
	one, none := amount("1"), amount("0")
	for name, c := range map[string]struct {
		spec      setSpec
		ephemeral bool
	}{
		"perAgent":         {spec: setSpec{PerAgent: true}},
		"ordered":          {spec: orderedSpec(5)},
		"replicas":         {spec: setSpec{Replicas: new(int32(5)), MaxSurge: one, MaxUnavailable: none}},
		"ephemeral agents": {spec: setSpec{Replicas: new(int32(5)), MaxSurge: one, MaxUnavailable: none}, ephemeral: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				d := newDevices(f, 6, 2, c.ephemeral)
				c.spec.MinReadySeconds, c.spec.ProgressDeadlineSeconds = 30, 120
				f.create(c.spec)
				f.roll("cuts 35s")
				f.Advance(100 * time.Second)
				f.RestartControlPlane()
				f.Advance(150 * time.Second)
				require.EqualValues(t, 1, f.set().Status.StableRevision)
				require.Contains(t, message(f.set(), "Stalled"), "has failed since it got this template")
				require.LessOrEqual(t, len(d.lost()), 3, "those that had it when the first was found to be lost")
			})
		})
	}
}

func TestFailureAfterTheProofTakesUpTheSurge(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		for i := range 4 {
			f.addHostThatRuns(fmt.Sprint("d", i), 2, func(ctx context.Context, task *agent.Task[*server]) error {
				if hostAndVersion(task.Unit) == "d0/2" {
					defer time.AfterFunc(8*time.Second, func() {
						_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = false }) // fails only if the unit is stopped
					}).Stop()
				}
				return runUntilCrash(ctx, task)
			})
		}
		f.create(setSpec{PerAgent: true, MaxSurge: amount("1"), MinReadySeconds: 5})
		f.roll("2")
		f.Advance(30 * time.Second)
		require.Equal(t, 2, f.serving("1"))
	})
}

func TestRolloutContinuesWhileItsBudgetHasRoom(t *testing.T) {
	testenv.Long(t)
	two := amount("2")
	for name, spec := range map[string]setSpec{
		"perAgent by 30%": {PerAgent: true, MaxUnavailable: amount("30%")},
		"with a surge":    {Replicas: new(int32(3)), MaxSurge: amount("1"), MaxUnavailable: two},
		"without a surge": {Replicas: new(int32(3)), MaxSurge: amount("0"), MaxUnavailable: two},
	} {
		for _, policy := range []agent.LossPolicy{agent.Move, agent.Stay} {
			t.Run(fmt.Sprint(name, " ", policy), func(t *testing.T) {
				inFarm(t, func(t *testing.T, f *farm) {
					d := newDevices(f, 4, 1, false)
					spec := spec
					spec.Template.Spec.Needs.Policy.OnLost = policy
					f.create(spec)
					d.switchOffCanary()
					f.Advance(150 * time.Second)
					require.EqualValues(t, 2, f.set().Status.StableRevision, message(f.set(), "Progressing"))
					require.Zero(t, f.tally(version)["1"])
				})
			})
		}
	}
}

func TestWaysOutOfAHold(t *testing.T) {
	testenv.Long(t)
	deleteUnit := func(f *farm, s *server) {
		require.NoError(f.t, client.For(f.Client(), servers).Delete(f.t.Context(), s.Namespace, s.Name))
	}
	deleteAgent := func(f *farm, s *server) {
		require.NoError(f.t, client.For(f.Client(), hosts).Delete(f.t.Context(), "", hostOf(s)))
	}
	pauseAndResume := func(f *farm, _ *server) {
		for _, paused := range []bool{true, false} {
			f.change(func(s *setSpec) { s.Paused = paused })
			f.Advance(time.Second)
		}
	}
	const (
		agentOnly = `or run "delete host d\d" to continue`
		either    = `or run "delete host d\d" or "delete server web-\w+ -n default" to continue`
	)
	replicas, perAgent := setSpec{Replicas: new(int32(2))}, setSpec{PerAgent: true}
	for name, c := range map[string]struct {
		spec      setSpec
		policy    agent.LossPolicy
		ephemeral bool
		advice    string
		follow    func(*farm, *server)
	}{
		"perAgent, unit":      {spec: perAgent, advice: either, follow: deleteUnit},
		"perAgent, agent":     {spec: perAgent, advice: either, follow: deleteAgent},
		"perAgent, ephemeral": {spec: perAgent, ephemeral: true, advice: "rollout pause", follow: pauseAndResume},
		"Stay, unit":          {spec: replicas, policy: agent.Stay, advice: either, follow: deleteUnit},
		"Move, agent":         {spec: replicas, advice: agentOnly, follow: deleteAgent},
		"Move, ephemeral":     {spec: replicas, ephemeral: true, advice: "rollout pause", follow: pauseAndResume},
		"ordered, unit":       {spec: orderedSpec(2), policy: agent.Stay, advice: either, follow: deleteUnit},
		"ordered, agent":      {spec: orderedSpec(2), advice: agentOnly, follow: deleteAgent},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				d := newDevices(f, 4, 1, c.ephemeral)
				c.spec.ProgressDeadlineSeconds, c.spec.Template.Spec.Needs.Policy.OnLost = 70, c.policy
				f.create(c.spec)
				canary := d.switchOffCanary()
				require.Regexp(t, c.advice, message(f.await("ProgressDeadlineExceeded"), "Stalled"))
				c.follow(f, canary)
				f.Advance(40 * time.Second)
				require.EqualValues(t, 2, f.set().Status.StableRevision, message(f.set(), "Progressing"))
			})
		})
	}
}

func TestAStallSaysThatAnAgentsReturnIsNotEnough(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		d := newDevices(f, 2, 1, false)
		f.create(setSpec{PerAgent: true, ProgressDeadlineSeconds: 70})
		d.switchOffCanary()
		f.await("ProgressDeadlineExceeded")
		f.Advance(time.Second)
		require.Contains(t, message(f.set(), "Stalled"), `bring that agent back and run "rollout pause" and "rollout resume"`)
	})
}

func TestScalingDownEndsNoHold(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		d := newDevices(f, 4, 1, false)
		f.createWithNeeds(setSpec{Replicas: new(int32(3))}, agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}})
		d.switchOffCanary()
		agenttest.WaitFor(f.Fleet, sets, "default", "web", func(s *set) bool { return len(s.Status.Casualties) > 0 })
		f.resizeTo(2)
		require.Equal(t, map[string]int{"1": 2}, f.tally(version))
	})
}

func TestStuckRolloutYieldsToADrain(t *testing.T) {
	testenv.Long(t)
	for name, spec := range map[string]setSpec{
		"replicas": {Replicas: new(int32(2))}, "spare": spareSpec("2", 0, 9), "ordered": orderedSpec(2),
		"no surge": {Replicas: new(int32(2)), MaxSurge: amount("0")},
	} {
		for _, bad := range []string{"hangs", "fails"} {
			t.Run(name+" "+bad, func(t *testing.T) {
				inFarm(t, func(t *testing.T, f *farm) {
					f.addHost("a", 2)
					f.create(spec)
					f.changeOffer("a", func(o *agent.Offer) { o.Unschedulable = true })
					f.addHost("b", 4)
					f.roll(bad)
					f.Advance(5 * time.Second)
					f.evacuateA()
					f.Advance(35 * time.Second)
					require.False(t, slices.ContainsFunc(f.running(), func(s *server) bool { return hostOf(s) == "a" }))
					require.GreaterOrEqual(t, f.serving("1"), 1)
					require.NotZero(t, f.tally(version)[bad], "the rollout resumes")
				})
			})
		}
	}
}

func TestTheDeadlineOfARolloutThatYields(t *testing.T) {
	testenv.Long(t)
	hang := func(ctx context.Context, _ *agent.Task[*server]) error {
		<-ctx.Done()
		return nil
	}
	fail := func(context.Context, *agent.Task[*server]) error { return errors.New("broken") }
	for name, c := range map[string]struct {
		stable func(context.Context, *agent.Task[*server]) error // on the host that takes over
		result string
	}{
		"a long drain":         {stable: startSlowly, result: "Complete"},
		"the stable one hangs": {stable: hang, result: "Stalled"},
		"the stable one fails": {stable: fail, result: "Stalled"},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 3)
				f.create(setSpec{Replicas: new(int32(3)), MaxSurge: amount("1"), MaxUnavailable: amount("0"), ProgressDeadlineSeconds: 50})
				f.addHostThatRuns("b", 4, func(ctx context.Context, task *agent.Task[*server]) error {
					if version(task.Unit) == "1" {
						return c.stable(ctx, task)
					}
					return startSlowly(ctx, task)
				})
				f.roll("2")
				f.evacuateA()
				f.await("WaitingForDrain")
				ended := agenttest.WaitFor(f.Fleet, sets, "default", "web", func(s *set) bool {
					return s.Status.History[1].Result != "InProgress"
				})
				require.Equal(t, c.result, ended.Status.History[1].Result, message(ended, "Progressing"))
			})
		})
	}
}

// startSlowly takes so long that a rollout yields to a drain.
func startSlowly(ctx context.Context, task *agent.Task[*server]) error {
	rungroup.Sleep(ctx, 22*time.Second)
	return runServer(ctx, task)
}

// quorum is a set of three units, which are not ready during an outage. Two that have the version "fix" end that.
type quorum struct {
	*farm
	outage atomic.Bool
	fixed  atomic.Int32
}

func newQuorumInOutage(f *farm, spec setSpec) *quorum {
	q := &quorum{farm: f}
	f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
		if version(task.Unit) == "fix" {
			q.fixed.Add(1)
		}
		for ready := false; rungroup.Sleep(ctx, time.Second); {
			if want := version(task.Unit) != "hangs" && (!q.outage.Load() || q.fixed.Load() >= 2); want != ready {
				ready = want
				_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = want }) // fails only if the unit is stopped
			}
		}
		return nil
	})
	spec.ProgressDeadlineSeconds = 150
	f.create(spec)
	q.outage.Store(true)
	f.Advance(5 * time.Second)
	return q
}

func (f *farm) annotate(key, value string) error {
	_, err := client.For(f.Client(), sets).Mutate(f.t.Context(), "default", "web", func(s *set) error {
		s.Annotations = map[string]string{key: value}
		return nil
	})
	return err
}

func TestOrderedSetInAnOutage(t *testing.T) { testSetInAnOutage(t, orderedSpec(3)) }

func TestPerAgentSetInAnOutage(t *testing.T) { testSetInAnOutage(t, setSpec{PerAgent: true}) }

func testSetInAnOutage(t *testing.T, spec setSpec) {
	testenv.Long(t)
	t.Run("a passing one spreads no template", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			q := newQuorumInOutage(f, spec)
			f.roll("hangs")
			f.Advance(140 * time.Second)
			const advice = `once that has lasted 2m30s, or you run "rollout continue fleet/web -n default"`
			require.Contains(t, message(f.set(), "Progressing"), advice)
			q.outage.Store(false)
			f.await("ProgressDeadlineExceeded")
			require.Equal(t, 2, f.serving("1"))
		})
	})
	t.Run("a lasting one is repaired", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			newQuorumInOutage(f, spec)
			f.roll("fix")
			f.Advance(140 * time.Second)
			require.Equal(t, 1, f.tally(version)["fix"])
			f.RestartControlPlane()
			f.Advance(time.Minute)
			require.EqualValues(t, 2, f.set().Status.StableRevision, message(f.set(), "Progressing"))
		})
	})
	t.Run("an operator ends the wait", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			newQuorumInOutage(f, spec)
			require.NoError(t, f.annotate("agent.keelson.dev/continue-revision", "2"))
			f.roll("fix")
			f.Advance(45 * time.Second)
			require.EqualValues(t, 2, f.set().Status.StableRevision, message(f.set(), "Progressing"))
		})
	})
}
