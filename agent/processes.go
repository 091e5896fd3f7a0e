package agent

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/proctree"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// survivedReason is the reason of the event about a process that outlives SIGKILL.
const survivedReason = "ProcessSurvived"

// The values of shutdown.abandoned.
var (
	errSurvived  = fmt.Errorf("agent: %w: see the events with the reason %s", proctree.ErrAbandoned, survivedReason)
	errUnstopped = fmt.Errorf("agent: the container runtime has not stopped a unit: %w", agentapi.ErrAbandoned)
)

// leftover tracks the processes that a unit had under an earlier run of the agent.
type leftover struct {
	unit      proctree.Unit
	survivors atomic.Pointer[string] // set before overdue
	overdue   *latch                 // some have survived SIGKILL
	closed    *latch                 // they have gone, or the agent has stopped waiting
	err       error                  // set before closed
}

// stopLeftovers stops the processes of an earlier run. It returns when each has exited or has survived SIGKILL. The agent keeps waiting for
// survivors in the background until it stops its units, at which point wait returns.
func (a *Agent) stopLeftovers() (wait func()) {
	trees := a.processes.Recover(func(unit proctree.Unit) proctree.Config {
		l := &leftover{unit: unit, overdue: newLatch(), closed: newLatch()}
		a.leftovers = append(a.leftovers, l)
		return proctree.Config{Unit: unit, Abandon: a.shutdown.at(stoppingUnits).done, Survived: func(processes string) {
			a.reportSurvivors(a.cfg.Logger, a.cfg.Kind, a.cfg.Object, unit.Name, processes) // the unit may no longer exist
			l.survivors.Store(&processes)
			l.overdue.set()
		}}
	})
	var closing sync.WaitGroup
	for i, l := range a.leftovers {
		a.cfg.Logger.Warn("the agent did not stop cleanly; stopping what is left of a unit's processes", zap.String("unit", l.unit.Name))
		closing.Go(func() {
			defer l.closed.set()
			if l.err = trees[i].Close(); l.err != nil {
				a.shutdown.abandoned.Store(&errSurvived)
			}
		})
	}
	for _, l := range a.leftovers {
		select {
		case <-l.closed.done:
		case <-l.overdue.done:
		}
	}
	return closing.Wait
}

// earlierRuns tracks the runs of a unit that an earlier process of the agent may have left behind.
type earlierRuns struct {
	*binding
	leftovers  []*leftover
	engine     *engine // nil unless the unit runs in a container
	mayHaveRun bool    // it was running, stopping or starting offline, and has no run to adopt
}

// awaitGone waits until the unit has no such processes, and the binding no such container. It reports false if the agent stops before.
func (e earlierRuns) awaitGone() bool {
	for _, l := range e.leftovers {
		if l.unit.UID != string(e.unit().GetUID()) {
			continue
		}
		if !l.closed.isSet() {
			e.survived(*l.survivors.Load())
		}
		if <-l.closed.done; l.err != nil {
			return false
		}
	}
	return e.engine == nil || !e.mayHaveRun || e.engine.awaitSwept(e.id+runSeparator, e.link.shutdown.at(stoppingUnits).done)
}

// awaitContainers also waits for the containers of the unit's other bindings.
func (e earlierRuns) awaitContainers(*start) error {
	if e.engine != nil {
		e.engine.awaitSwept(string(e.unit().GetUID()), e.wanted.Done())
	}
	return nil
}

// trackProcesses gives an attempt its tree of processes. stop waits until they have gone. If that is slow, the unit is reported as not
// ready meanwhile.
func (a *attempt) trackProcesses() (stop func()) {
	b := a.binding
	cfg := proctree.Config{
		Unit:  proctree.Unit{UID: string(a.unit.GetUID()), Name: b.name()},
		Grace: b.policy.GracePeriod(), Survived: b.survived, Abandon: b.link.shutdown.at(stoppingUnits).done,
		OOMKilled: func(count int64) { b.addOOMKills(a.ctx, count) },
		Unrecorded: func(err error) {
			b.log.Warn("cannot record the unit's processes; if the agent crashes, its next start will not stop them", zap.Error(err),
				logctx.Field(a.ctx))
		},
	}
	if b.policy.OnLost == Exclusive { // it starts elsewhere when its time has run out, also if the agent is down
		cfg.Tethered = true
	} else {
		cfg.GraceAfterCrash = cfg.Grace
	}
	a.processes = a.host.NewTree(cfg)
	return func() {
		closing, closed := context.WithCancel(context.WithoutCancel(a.ctx))
		defer closed()
		if a.started.isSet() && !a.detached() {
			defer time.AfterFunc(slowStop, func() { b.reportNotReady(closing) }).Stop()
		}
		if err := a.processes.Close(); err != nil {
			b.log.Error("the agent stops without reporting the unit as stopped", zap.Error(err), logctx.Field(a.ctx))
			b.abandoned.Store(true)
			b.link.shutdown.abandoned.Store(&errSurvived)
		}
	}
}

func (b *binding) survived(processes string) {
	b.link.reportSurvivors(b.log, b.kind, b.unit(), b.name(), processes)
	b.overdue.set()
}

// addOOMKills reports processes of the unit that the kernel has killed for lack of memory.
func (b *binding) addOOMKills(ctx context.Context, count int64) {
	b.oomKills.Add(count)
	b.link.oomKills.Add(count)
	b.log.Warn("the kernel has killed processes of the unit for lack of memory", zap.Int64("processes", count), logctx.Field(ctx))
	b.warn(unitstate.ReasonOOMKilled, "The kernel has killed a process of the unit for lack of memory")
}

// reportSurvivors records an event about an object of the kind k.
func (l *link) reportSurvivors(log *zap.Logger, k *kind.Kind, about kind.Instance, unit, processes string) {
	log.Error("processes have survived SIGKILL", zap.String("unit", unit), zap.String("processes", processes))
	l.warn(k, about, survivedReason, unit+" cannot stop or start until these processes, which have survived SIGKILL, exit: "+processes)
}
