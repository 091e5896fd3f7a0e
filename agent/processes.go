package agent

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/proctree"
)

// survivedReason is the reason of the event about a process that outlives SIGKILL.
const survivedReason = "ProcessSurvived"

// The values of Agent.abandoned.
var (
	errSurvived  = fmt.Errorf("agent: %w: see the events with the reason %s", proctree.ErrAbandoned, survivedReason)
	errUnstopped = fmt.Errorf("agent: the container runtime has not stopped a unit: %w", agentapi.ErrAbandoned)
)

// leftover is the processes that a unit had under an earlier run of the agent.
type leftover struct {
	unit      proctree.Unit
	survivors atomic.Pointer[string] // set before overdue
	overdue   *latch                 // some have survived SIGKILL
	closed    *latch                 // they have gone, or the agent has stopped waiting
	err       error                  // set before closed
}

// stopLeftovers stops the processes of an earlier run. It returns when each has gone or has survived SIGKILL. For the latter, the agent
// keeps waiting in the background until it stops its units, and wait returns then.
func (a *Agent) stopLeftovers() (wait func()) {
	trees := a.processes.Recover(func(unit proctree.Unit) proctree.Config {
		l := &leftover{unit: unit, overdue: newLatch(), closed: newLatch()}
		a.leftovers = append(a.leftovers, l)
		return proctree.Config{Unit: unit, Abandon: a.stopping.done, Survived: func(processes string) {
			a.reportSurvivors(a.cfg.Kind, a.cfg.Object, unit.Name, processes) // the unit may no longer exist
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
				a.abandoned.Store(&errSurvived)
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

// awaitLeftovers waits until the unit has no processes of an earlier run of the agent. It reports false if the agent stops before.
func (w *worker) awaitLeftovers() bool {
	for _, l := range w.agent.leftovers {
		if l.unit.UID != string(w.unit().GetUID()) {
			continue
		}
		if !l.closed.isSet() {
			w.survived(*l.survivors.Load())
		}
		if <-l.closed.done; l.err != nil {
			return false
		}
	}
	return true
}

// trackProcesses gives an attempt its tree of processes. stop waits until they have gone. If that is slow, the unit is reported as not
// ready meanwhile.
func (w *worker) trackProcesses(a *attempt) (stop func()) {
	cfg := proctree.Config{
		Unit:  proctree.Unit{UID: string(a.unit.GetUID()), Name: w.name()},
		Grace: w.policy.GracePeriod(), Survived: w.survived, Abandon: w.agent.stopping.done,
		Unrecorded: func(err error) {
			w.log.Warn("cannot record the unit's processes; if the agent crashes, its next start will not stop them", zap.Error(err))
		},
	}
	if w.policy.OnLost != Exclusive { // whose time may have run out while the agent was down
		cfg.GraceAfterCrash = cfg.Grace
	}
	a.processes = w.agent.processes.NewTree(cfg)
	return func() {
		closing, closed := context.WithCancel(context.WithoutCancel(a.ctx))
		defer closed()
		if a.started.isSet() && !a.detached() {
			defer time.AfterFunc(slowStop, func() { w.reportNotReady(closing) }).Stop()
		}
		if err := a.processes.Close(); err != nil {
			w.log.Error("the agent stops without reporting the unit as stopped", zap.Error(err))
			w.abandoned.Store(true)
			w.agent.abandoned.Store(&errSurvived)
		}
	}
}

// name names the unit for people.
func (w *worker) name() string { return w.kind.Singular + " " + w.key.String() }

func (w *worker) survived(processes string) {
	w.agent.reportSurvivors(w.kind, w.unit(), w.name(), processes)
	w.overdue.set()
}

// reportSurvivors records an event about an object of the kind k.
func (a *Agent) reportSurvivors(k *kind.Kind, about kind.Instance, unit, processes string) {
	a.cfg.Logger.Error("processes have survived SIGKILL", zap.String("unit", unit), zap.String("processes", processes))
	about = k.Copy(about)
	k.Stamp(about)
	a.events.Event(about, corev1.EventTypeWarning, survivedReason,
		"%s cannot stop or start until these processes, which have survived SIGKILL, exit: %s", unit, processes)
}
