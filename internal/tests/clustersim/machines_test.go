package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// TestMachines injects the faults of machines one at a time, under a healthy control plane. So it can demand more than TestAgents: that
// each is visible, spares the units that it need not affect, and heals without a restart of the agent.
func TestMachines(t *testing.T) {
	totals, done := runSeeds(t, cmp.Or(*seeds, 1), func(s *simulation) {
		f := newFleet(s)
		f.lifetime, f.decisionAge = shortLifetime, time.Second
		f.run(f.createSet, f.createResidents, f.tryMachines, f.history.checkBindings)
	})
	for _, name := range machineEffects {
		require.GreaterOrEqual(t, totals[name], int(done), "%d seeds must each cover: %s", done, name)
	}
}

// TestUnluckyAgent is TestAgents with several faults at a time, which all happen to the machines of one name.
func TestUnluckyAgent(t *testing.T) {
	runSeeds(t, cmp.Or(*seeds, 1), func(s *simulation) {
		f := newFleet(s)
		f.faults, f.victims, f.atOnce = machineFaults, []string{pick(f.rand, agentNames...)}, 3
		f.run(f.pinUnits, f.injectFaults, f.checkSettles, f.checkQueueMoves, f.checkEmpties, f.history.checkBindings)
	})
}

// trial is a fault of one machine with its checks.
type trial struct {
	name      string
	agents    []string // to which it can happen
	needsRoom bool     // on the other agents, so that none of them can be drained meanwhile
	run       func(*fleet, *machine)
}

var trials = []trial{
	{name: "clone", agents: agentNames, run: (*fleet).tryClone},
	{name: "replacement", agents: lastingAgents, run: (*fleet).tryReplacement},
	{name: "broken machine", agents: agentNames, needsRoom: true, run: (*fleet).tryBrokenMachine},
	{name: "full disk", agents: agentNames, run: (*fleet).tryFullDisk},
	{name: "expired certificate", agents: lastingAgents, run: (*fleet).tryExpiry},
	{name: "wrong clock", agents: agentNames, run: (*fleet).tryWrongClock},
	{name: "loss of a drained agent", agents: []string{ephemeralAgent}, run: (*fleet).tryLossWhileDrained},
}

// What the trials wait for.
const (
	cloneExits     = "the clone exits"
	queueSucceeds  = "most of the queue succeeds"
	renewedInTime  = "the certificate is renewed in time"
	diskIsReported = "the full disk is reported"
	drainStays     = "the agent registers again, and is still drained"
	fleetHeals     = "the fleet heals by itself"

	// noticeBound covers a timeout, a check of the disk, and the retries of an agent that was cut off.
	noticeBound = time.Minute
)

// createResidents gives each agent a Stay unit.
func (f *fleet) createResidents() {
	for _, name := range agentNames {
		f.createPinned("daemon-"+name, name, agent.Policy{OnLost: agent.Stay, Restart: agent.Always})
	}
}

func (f *fleet) createPinned(name, agentName string, policy agent.Policy) {
	u := newUnit("default", name, unitSpec{Needs: agent.Needs{Agent: agentName, Policy: policy}})
	_, err := client.For(f.client(), kindOf(u)).Create(f.ctx, u)
	f.must("create "+name, err)
}

// tryMachines runs each trial during a rollout or the drain of another agent.
func (f *fleet) tryMachines() {
	for _, i := range f.rand.Perm(len(trials)) {
		t := trials[i]
		m := f.machineOf(pick(f.rand, t.agents...))
		if f.awaitResident(m); f.ctx.Err() != nil {
			return
		}
		if other := pick(f.rand, agentNames...); other != m.name && !t.needsRoom {
			f.must("drain "+other, f.drain(other))
		} else {
			f.must("begin a rollout", nextVersion(f.ctx, f.client()))
		}
		f.sleep(upTo(f.rand, time.Second))
		f.notef("FAULT: %s", t.name)
		f.history.setFaulty(true)
		t.run(f, m)
		f.history.setFaulty(false)
		f.notef("faults end")
		m.repair()
		f.awaitHealing()
	}
}

func (f *fleet) awaitHealing() {
	f.eventually(fleetHeals, settleBound, func(ctx context.Context) error {
		return errors.Join(f.uncordon(ctx), f.agentsReady(ctx), f.phasesMatch(ctx), f.nothingFits(ctx), f.rolloutIsComplete(ctx))
	})
}

func (f *fleet) tryClone(m *machine) {
	once := agent.Policy{MaxStarts: 1}
	f.createPinned("job-before-clone", m.name, once)
	resident, job := f.awaitResident(m), f.awaitRun(m, "job-before-clone")
	clone := m.clone()
	exited := func(context.Context) error {
		if clone.runs() || !errors.Is(clone.current.err, agent.ErrCloned) {
			return errors.New("it has not returned ErrCloned")
		}
		return nil
	}
	clone.start()
	for i := range 4 { // both copies try to start these
		f.createPinned(fmt.Sprint("job-beside-clone-", i), m.name, once)
		f.sleep(upTo(f.rand, 200*time.Millisecond))
	}
	f.eventually(cloneExits, noticeBound, exited)
	f.awaitWarning(m.name, "AgentCloned")
	f.sleep(f.raceOrSpan(instant))
	clone.start() // as a service manager does
	f.eventually(cloneExits+" again", noticeBound, exited)
	if f.history.hasStartedUnits(clone.current) {
		f.failf("a known clone has started units")
	}
	f.checkUndisturbed(resident, job)
}

func (f *fleet) tryReplacement(m *machine) {
	successor := m.replace()
	f.eventually("the successor joins", noticeBound, func(context.Context) error {
		if successor.start(); !successor.current.joined.Load() { // the command retries likewise
			return errors.New("it has no certificate")
		}
		return nil
	})
	f.awaitResident(successor) // the history checks its fence
	f.awaitWarning(m.name, "AgentReplaced")
}

func (f *fleet) tryBrokenMachine(m *machine) {
	const queue = 30
	resident := f.awaitResident(m)
	m.breakUnits(errBrokenMachine)
	f.submitJobs(queue)
	f.eventually(queueSucceeds, noticeBound, func(ctx context.Context) error {
		all, err := listUnits(ctx, f.client())
		succeeded := slices.DeleteFunc(all, func(u *unit) bool { return u.Status.Phase != agent.Succeeded })
		if err == nil && len(succeeded) <= queue/2 {
			err = fmt.Errorf("%d of %d units have", len(succeeded), queue)
		}
		return err
	})
	f.awaitAgent("the broken agent is closed to the namespace", m.name, func(w *worker) bool {
		closures := agentapi.Closures(w.Annotations[agentapi.ClosedAnnotation])
		if len(closures) == 0 { // one burst of failures may only pause it, since their cause could have been anywhere
			f.submitJobs(len(agentNames) * agentCPUs)
		}
		return len(closures) == 1 && closures["default"].Count > 0
	})
	f.awaitWarning(m.name, "AgentClosed")
	f.sleep(f.span())
	f.checkUndisturbed(resident)
}

func (f *fleet) submitJobs(count int) {
	for range count {
		u := newUnit("default", "", unitSpec{Seconds: 1, Needs: agent.Needs{Resources: agent.Resources{"cpu": 1}}})
		u.GenerateName = "job-"
		_, err := client.For(f.client(), jobs).Create(f.ctx, u)
		f.must("create a unit", err)
	}
}

func (f *fleet) tryFullDisk(m *machine) {
	resident := f.awaitResident(m)
	m.fillDisk()
	f.sleep(time.Second) // see checkMachine
	f.createPinned("job-needs-space", m.name, agent.Policy{MaxStarts: 1})
	f.awaitAgent(diskIsReported, m.name, func(w *worker) bool {
		return agent.Ready(w) && !takesUnits(w) && w.Annotations[agentapi.ProblemAnnotation] != ""
	})
	f.sleep(10*time.Second + f.span()) // for the set, which has to do without this agent
	m.repair()
	f.awaitRun(m, "job-needs-space")
	f.checkUndisturbed(resident)
}

func (f *fleet) tryExpiry(m *machine) {
	m.expireCertificate()
	f.awaitAgent("the agent is shown as lost", m.name, func(w *worker) bool {
		return !agent.Ready(w) && w.Annotations[agentapi.OfflineSinceAnnotation] != ""
	})
	resident := f.awaitResident(m)
	f.net.heal()
	f.awaitHealing()
	f.checkUndisturbed(resident)
}

func (f *fleet) tryWrongClock(m *machine) {
	m.skewClock()
	resident := f.awaitResident(m)
	expiry := m.certificateExpiry()
	f.eventually(renewedInTime, time.Until(expiry), func(context.Context) error {
		if !m.certificateExpiry().After(expiry) {
			return errors.New("the agent still has the old one")
		}
		return nil
	})
	f.sleep(f.span())
	f.awaitHealing() // while the clock is still wrong
	f.checkUndisturbed(resident)
}

func (f *fleet) tryLossWhileDrained(m *machine) {
	f.must("drain "+m.name, f.drain(m.name))
	f.cut(m.host)
	f.eventually("the agent's object is deleted", noticeBound, func(ctx context.Context) error {
		if _, err := client.For(f.client(), workers).Get(ctx, "", m.name); !apierrors.IsNotFound(err) {
			return cmp.Or(err, errors.New("it exists"))
		}
		return nil
	})
	f.sleep(f.span())
	f.net.heal()
	f.awaitAgent(drainStays, m.name, func(w *worker) bool { return agent.Ready(w) && w.Labels[agentapi.EvacuateLabel] == "true" })
}

func (f *fleet) awaitResident(m *machine) *unitRun { return f.awaitRun(m, "daemon-"+m.name) }

// awaitRun waits until a machine runs a unit. It returns nil if the simulation has failed.
func (f *fleet) awaitRun(m *machine, name string) (found *unitRun) {
	f.eventually(name+" runs on "+m.host, noticeBound, func(context.Context) error {
		for _, r := range f.history.running() {
			if r.unit.Name == name && r.process == m.current {
				found = r
				return nil
			}
		}
		return errors.New("it has not started")
	})
	return found
}

func (f *fleet) checkUndisturbed(runs ...*unitRun) {
	for _, r := range runs {
		if r != nil && r.ctx.Err() != nil {
			f.failf("%s was stopped needlessly: %v", describe(r.unit), context.Cause(r.ctx))
		}
	}
}

func (f *fleet) awaitAgent(what, name string, matches func(*worker) bool) {
	f.eventually(what, noticeBound, func(ctx context.Context) error {
		w, err := client.For(f.client(), workers).Get(ctx, "", name)
		if err == nil && !matches(w) {
			err = fmt.Errorf("%s has the labels %v and the annotations %v", name, w.Labels, w.Annotations)
		}
		return err
	})
}

func (f *fleet) awaitWarning(name, reason string) {
	f.eventually("a warning is recorded", noticeBound, func(ctx context.Context) error {
		events, err := client.For(f.client(), kind.Event).List(ctx)
		if err != nil {
			return err
		}
		for _, e := range events.Items {
			if e.InvolvedObject.Name == name && e.Reason == reason && e.Type == corev1.EventTypeWarning {
				return nil
			}
		}
		return fmt.Errorf("%s has none with the reason %s", name, reason)
	})
}
