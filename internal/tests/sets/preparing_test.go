package sets_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/scheduler"
)

const downloadTime = 30 * time.Second

// depot is an agent that downloads each version but "1", and fails the test if its running units exceed its slots or share a device.
type depot struct {
	*agenttest.Agent
	t     *testing.T
	slots int64

	mu        sync.Mutex
	used      int64
	devices   []string
	mostUsed  int64
	emptied   time.Time     // when a unit last stopped
	longest   time.Duration // between a stop and the next start
	reachable bool          // the version "remote" can be downloaded
}

// addDepot offers the slots as devices if it is given their IDs.
func (f *farm) addDepot(name string, slots int64, ids ...string) *depot {
	d, h := &depot{t: f.t, slots: slots}, hosts.New()
	if h.Name = name; len(ids) > 0 {
		h.Spec.Offer.Devices = map[string][]string{"slots": ids}
	} else {
		h.Spec.Offer.Resources = agent.Resources{"slots": slots}
	}
	runner := agent.Runner[*server]{Kind: servers, Prepare: d.download, Run: d.run}
	d.Agent = f.AddAgent(agent.Config{Kind: hosts.Kind(), Object: h, Runners: []agent.AnyRunner{runner}})
	return d
}

func (d *depot) download(ctx context.Context, t *agent.Task[*server]) error {
	if t.Unit.Spec.Version == "1" {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(downloadTime):
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if t.Unit.Spec.Version == "remote" && !d.reachable {
		return errors.New("no route to the registry")
	}
	return nil
}

func (d *depot) run(ctx context.Context, t *agent.Task[*server]) error {
	slots, ids := t.Unit.Spec.Needs.Resources["slots"], t.Unit.Status.Devices("slots")
	held := func(id string) bool { return slices.Contains(ids, id) }
	d.mu.Lock()
	d.used += slots
	assert.LessOrEqual(d.t, d.used, d.slots, "slots in use")
	assert.False(d.t, slices.ContainsFunc(d.devices, held), "%v are in use, and %s got %v", d.devices, t.Unit.Name, ids)
	d.devices, d.mostUsed = append(d.devices, ids...), max(d.mostUsed, d.used)
	if !d.emptied.IsZero() {
		d.longest, d.emptied = max(d.longest, time.Since(d.emptied)), time.Time{}
	}
	d.mu.Unlock()
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.used, d.devices, d.emptied = d.used-slots, slices.DeleteFunc(d.devices, held), time.Now()
	}()
	return runServer(ctx, t)
}

func (d *depot) connect() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reachable = true
}

// seamless checks that each unit has started right after the previous one stopped, and that no two slots were in use at once.
func (d *depot) seamless() {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	require.Less(d.t, d.longest, time.Second)
	require.EqualValues(d.t, 1, d.mostUsed)
}

// awaitSuccessor returns a unit that is bound beside its predecessor.
func (f *farm) awaitSuccessor() *server {
	f.t.Helper()
	for range 20 {
		f.Advance(time.Second)
		for _, s := range f.servers() {
			if s.Status.Keelson != nil && s.Status.Keelson.Predecessor != "" {
				return s
			}
		}
	}
	require.FailNow(f.t, "no unit has a predecessor")
	return nil
}

// addLoner creates a unit without a set.
func (f *farm) addLoner(name string, change func(*server)) {
	s := servers.New()
	s.Namespace, s.Name, s.Spec.Version, s.Spec.Needs.Resources = "default", name, "1", oneSlot
	change(s)
	_, err := client.For(f.Client(), servers).Create(f.t.Context(), s)
	require.NoError(f.t, err)
}

func (f *farm) phaseOf(name string) agent.Phase {
	s, err := client.For(f.Client(), servers).Get(f.t.Context(), "default", name)
	require.NoError(f.t, err)
	return s.Status.Phase
}

// inEachStopFirstSet runs a test with each kind of set that cannot surge, which has a unit on each of two depots.
func inEachStopFirstSet(t *testing.T, test func(t *testing.T, f *farm, depots ...*depot)) {
	for name, c := range map[string]struct {
		spec  setSpec
		slots int64
		ids   []string
	}{
		"perAgent":   {spec: setSpec{PerAgent: true}, slots: 2},
		"maxSurge 0": {spec: setSpec{Replicas: new(int32(2)), MaxSurge: amount("0"), MaxUnavailable: amount("1")}, slots: 1},
		"full fleet": {spec: setSpec{Replicas: new(int32(2)), MaxUnavailable: amount("1")}, slots: 1},
		"devices":    {spec: setSpec{PerAgent: true}, slots: 1, ids: []string{"gpu0"}},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a, b := f.addDepot("a", c.slots, c.ids...), f.addDepot("b", c.slots, c.ids...)
				f.create(c.spec)
				test(t, f, a, b)
				for _, s := range f.running() {
					require.Equal(t, c.ids, s.Status.Devices("slots"))
				}
			})
		})
	}
}

func TestSlowPreparationCausesNoDowntime(t *testing.T) {
	inEachStopFirstSet(t, func(t *testing.T, f *farm, depots ...*depot) {
		old, observed := f.running(), f.observe()
		f.roll("2")
		f.awaitSuccessor()
		f.Advance(downloadTime - 5*time.Second)
		f.undisturbed(old...)
		f.await("RolloutComplete")
		f.Advance(time.Minute)
		require.Equal(t, map[string]int{"a/2": 1, "b/2": 1}, f.tally(hostAndVersion))
		require.Equal(t, 1, observed().fewestAvailable)
		for _, d := range depots {
			d.seamless()
		}
	})
}

func TestFailingPreparationCausesNoDowntime(t *testing.T) {
	testenv.Long(t)
	for name, change := range map[string]func(*agent.Needs){
		"ends":     func(*agent.Needs) {},
		"restarts": func(n *agent.Needs) { n.Policy.Restart = agent.Always },
		"retries":  func(n *agent.Needs) { n.Retry.Limit = 100 },
	} {
		t.Run(name, func(t *testing.T) {
			inEachStopFirstSet(t, func(t *testing.T, f *farm, depots ...*depot) {
				old := f.running()
				f.change(func(s *setSpec) {
					s.Template.Spec.Version, s.ProgressDeadlineSeconds = "remote", 200
					change(&s.Template.Spec.Needs)
				})
				f.await("ProgressDeadlineExceeded")
				f.Advance(2 * time.Minute)
				status := f.await("ProgressDeadlineExceeded").Status
				require.Contains(t, meta.FindStatusCondition(status.Conditions, "Progressing").Message, "no route to the registry")
				require.EqualValues(t, 2, status.AvailableReplicas)
				f.undisturbed(old...)

				for _, d := range depots {
					d.connect()
				}
				f.change(func(s *setSpec) { s.Paused, s.ProgressDeadlineSeconds = true, 600 })
				f.await("Paused")
				f.change(func(s *setSpec) { s.Paused = false })
				f.await("RolloutComplete")
				for _, d := range depots {
					d.seamless()
				}
			})
		})
	}
}

func TestRollbackDuringPreparation(t *testing.T) {
	testenv.Long(t)
	inEachStopFirstSet(t, func(t *testing.T, f *farm, _ ...*depot) {
		old := f.running()
		f.roll("2")
		f.awaitSuccessor()
		f.roll("3")
		require.Equal(t, "3", f.awaitSuccessor().Spec.Version)
		f.roll("1")
		f.Advance(time.Minute)
		require.Equal(t, map[string]int{"1": 2}, f.tally(version))
		f.undisturbed(old...)
	})
}

func TestPreparationAcrossRestartsOfTheControlPlane(t *testing.T) {
	testenv.Long(t)
	inEachStopFirstSet(t, func(t *testing.T, f *farm, depots ...*depot) {
		f.roll("2")
		next := f.awaitSuccessor()
		f.RestartControlPlane()
		agenttest.WaitFor(f.Fleet, servers, next.Namespace, next.Name, func(s *server) bool { return s.Status.Keelson.Prepared })
		f.RestartControlPlane()
		f.await("RolloutComplete")
		require.Equal(t, agent.Running, f.phaseOf(next.Name))
		for _, d := range depots {
			require.EqualValues(t, 1, d.mostUsed)
			require.Less(t, d.longest, downloadTime/2)
		}
	})
}

func TestOutageOfTheAgentDuringPreparation(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		begin, end func(*agenttest.Agent)
	}{
		"link":    {(*agenttest.Agent).Cut, (*agenttest.Agent).Heal},
		"crash":   {(*agenttest.Agent).Crash, (*agenttest.Agent).Restart},
		"restart": {(*agenttest.Agent).Stop, (*agenttest.Agent).Restart},
	} {
		for _, spec := range []setSpec{{PerAgent: true}, {MaxSurge: amount("0"), MaxUnavailable: amount("1")}} {
			t.Run(fmt.Sprintf("%s/perAgent=%t", name, spec.PerAgent), func(t *testing.T) {
				inFarm(t, func(t *testing.T, f *farm) {
					a := f.addDepot("a", 1)
					f.addDepot("witness", 0) // without which no agent counts as lost
					f.changeOffer("witness", func(o *agent.Offer) { o.Taints = []string{"none"} })
					s := newSet(spec)
					s.Spec.Template.Spec.Needs.Policy = agent.Policy{OnLost: agent.Stay, Restart: agent.Always}
					_, err := client.For(f.Client(), sets).Create(t.Context(), s)
					require.NoError(t, err)
					f.await("RolloutComplete")
					old := f.running()[0]
					f.roll("2")
					f.awaitSuccessor()
					c.begin(a.Agent)
					f.Advance(3 * time.Minute)
					c.end(a.Agent)
					f.Advance(downloadTime - 5*time.Second)
					require.Equal(t, agent.Running, f.phaseOf(old.Name))
					f.Advance(2 * time.Minute)
					require.Equal(t, map[string]int{"a/2": 1}, f.tally(hostAndVersion))
					require.Len(t, f.running(), 1)
				})
			})
		}
	}
}

func TestPredecessorLeavesItsSet(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addDepot("a", 2)
		f.create(setSpec{PerAgent: true})
		old := f.running()[0]
		f.roll("2")
		f.awaitSuccessor()
		_, err := client.For(f.Client(), servers).Mutate(t.Context(), old.Namespace, old.Name, func(s *server) error {
			s.OwnerReferences, s.Labels = nil, nil
			return nil
		})
		require.NoError(t, err)
		f.await("RolloutComplete")
		f.undisturbed(old)
	})
}

func TestPreparedSuccessorWaitsForABusyPredecessor(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addDepot("a", 1)
		f.create(setSpec{PerAgent: true})
		old := f.running()
		f.change(func(s *setSpec) { s.Template.Spec.Version, s.Template.Spec.Needs.WaitTimeout = "2", time.Minute })
		next := f.awaitSuccessor()
		f.setBusy(true, old...)
		f.Advance(20 * time.Minute)
		message := meta.FindStatusCondition(f.await("WaitingForBusyUnits").Status.Conditions, "Progressing").Message
		require.Contains(t, message, "1 prepared, 1 old and busy")
		f.undisturbed(old...)
		f.setBusy(false, old...)
		f.await("RolloutComplete")
		require.Equal(t, agent.Running, f.phaseOf(next.Name))
		a.seamless()
	})
}

func TestSuccessorHoldsTheLargerRequest(t *testing.T) {
	testenv.Long(t)
	for _, ids := range [][]string{nil, {"0", "1", "2"}} {
		t.Run(fmt.Sprint(ids), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addDepot("a", 3, ids...)
				f.create(setSpec{PerAgent: true})
				old := f.running()[0]
				f.change(func(s *setSpec) {
					s.Template.Spec.Version, s.Template.Spec.Needs.Resources = "2", agent.Resources{"slots": 2}
				})
				next := f.awaitSuccessor()
				f.addLoner("first", func(*server) {})
				f.Advance(time.Second)
				f.addLoner("second", func(s *server) { s.Spec.Needs.Priority = 100 })
				f.Advance(time.Second)
				require.Equal(t, agent.Running, f.phaseOf("first"))

				require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), old.Namespace, old.Name))
				f.await("RolloutComplete")
				require.Equal(t, agent.Running, f.phaseOf(next.Name))
				require.Equal(t, agent.Waiting, f.phaseOf("second"))
			})
		})
	}
}

func TestPreemptionDuringPreparation(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addDepot("a", 1)
		f.create(setSpec{PerAgent: true})
		f.roll("2")
		f.awaitSuccessor()
		f.addLoner("urgent", func(s *server) { s.Spec.Needs.Priority, s.Spec.Needs.Preempts = 100, true })
		f.Advance(10 * time.Second)
		require.Equal(t, agent.Running, f.phaseOf("urgent"))
		require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), "default", "urgent"))
		f.await("RolloutComplete")
		require.Equal(t, map[string]int{"a/2": 1}, f.tally(hostAndVersion))
	})
}

func TestDrainDuringPreparation(t *testing.T) {
	testenv.Long(t)
	inEachStopFirstSet(t, func(t *testing.T, f *farm, _ ...*depot) {
		f.roll("2")
		drained := f.awaitSuccessor().Status.Agent
		f.addDepot("c", 1, f.running()[0].Status.Devices("slots")...)
		f.changeOffer(drained, func(o *agent.Offer) { o.Evacuate = true })
		f.Advance(5 * time.Minute)
		require.Equal(t, map[string]int{"2": 2}, f.tally(version))
		require.Zero(t, f.tally(hostOf)[drained])
	})
}

// objector is a plugin of the application.
type objector func(u *server, t *scheduler.Target) bool

func (objector) Name() string { return "Objector" }

func (o objector) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if o(c.Unit.Object.(*server), t) {
		return scheduler.Reject("node(s) were objected to")
	}
	return nil
}

func (o objector) install(cfg *controlplane.Config) { cfg.Agents[0].Stages = []scheduler.Plugin{o} }

func TestPluginsSeeTheAgentWithoutThePredecessor(t *testing.T) {
	inFarm(t, func(_ *testing.T, f *farm) {
		a := f.addDepot("a", 2)
		f.create(setSpec{PerAgent: true})
		f.roll("2")
		f.await("RolloutComplete")
		a.seamless()
	}, objector(func(_ *server, t *scheduler.Target) bool { return len(t.Units) > 0 }).install)
}

func TestRolloutStopsFirstIfAPluginObjects(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addDepot("a", 1)
		f.create(setSpec{MaxSurge: amount("0"), MaxUnavailable: amount("1")})
		f.addDepot("b", 1)
		f.roll("2")
		f.await("RolloutComplete")
		require.Equal(t, map[string]int{"b/2": 1}, f.tally(hostAndVersion))
	}, objector(func(s *server, t *scheduler.Target) bool { return s.Spec.Version == "2" && t.Name == "a" }).install)
}

func TestRolloutStopsFirstAtAQuota(t *testing.T) {
	var limited atomic.Pointer[farm]
	quota := admission.Plugin{Name: "quota", Validate: func(_ context.Context, r *admission.Request) error {
		createsServer := r.Verb == client.Create && r.Kind.Is(servers.Kind())
		if f := limited.Load(); f != nil && createsServer && len(f.servers()) >= 2 {
			return errors.New("exceeded quota")
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		f.addDepot("a", 1)
		f.addDepot("b", 1)
		f.create(setSpec{PerAgent: true})
		limited.Store(f)
		observed := f.observe()
		f.roll("2")
		f.await("RolloutComplete")
		require.Equal(t, extremes{mostUnits: 2, fewestAvailable: 1}, observed())
	}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{quota} })
}

func TestSuccessorOfAUnitWhoseDeviceIsWithdrawn(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addDepot("a", 2, "0", "1")
		f.create(setSpec{PerAgent: true})
		f.changeOffer("a", func(o *agent.Offer) { o.Devices["slots"] = []string{"1"} })
		f.roll("2")
		f.awaitSuccessor()
		f.addLoner("loner", func(*server) {})
		f.await("RolloutComplete")
		require.Equal(t, agent.Waiting, f.phaseOf("loner"))
		require.Equal(t, []string{"1"}, f.running()[0].Status.Devices("slots"))
		a.seamless()
	})
}

func TestSuccessorMovesIfItsDeviceIsWithdrawn(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addDepot("a", 2, "0", "1")
		f.create(setSpec{MaxSurge: amount("0"), MaxUnavailable: amount("1")})
		f.addLoner("loner", func(*server) {})
		f.roll("2")
		f.awaitSuccessor()
		f.changeOffer("a", func(o *agent.Offer) { o.Devices["slots"] = []string{"1"} })
		f.addDepot("b", 1, "0")
		f.await("RolloutComplete")
		require.Equal(t, map[string]int{"a/1": 1, "b/2": 1}, f.tally(hostAndVersion))
	})
}

func TestAnnotationAloneGivesNoResources(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addDepot("a", 1)
		f.create(setSpec{PerAgent: true})
		old := f.running()[0]
		f.addLoner("loner", func(s *server) {
			s.Annotations = map[string]string{agentapi.ReplacesAnnotation: agentapi.Predecessor{Agent: "a", UID: old.UID}.String()}
		})
		f.Advance(time.Minute)
		require.Equal(t, agent.Waiting, f.phaseOf("loner"))
	})
}
