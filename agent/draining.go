package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// exitDelay is how long a drain continues after its last connection closes. The connection may have closed because the unit has exited,
// which the agent learns a little later. A stop in between would discard the result, and a finished job would run again.
const exitDelay = 400 * time.Millisecond // more than package container takes to poll a runtime and to collect the output

// isPlanned reports whether a stop lets the unit's connections finish first. For the agent's own stop, see also shutdown.abrupt.
func isPlanned(cause error) bool {
	why, ok := errors.AsType[*interruption](cause)
	return ok && why.meaning.Planned
}

// drainPeriod returns how long a planned stop waits for a unit's connections.
func drainPeriod(s *UnitStatus) time.Duration {
	if s.Keelson == nil || s.Keelson.DrainPeriod == nil {
		return s.Policy.GracePeriod()
	}
	return s.Keelson.DrainPeriod.Duration
}

// drainer is the watcher that turns the request to stop a unit with ports into the cancellation of its attempt. In between, the other
// watchers keep running. It never closes a connection, since only the client knows whether a request is on its way.
type drainer struct{ *binding }

func (d drainer) watch(a *attempt) {
	if !await(a.ctx, a.wanted.Done()) {
		return
	}
	cause := context.Cause(a.wanted)
	if isPlanned(cause) && a.connections.count() > 0 {
		cause = d.drain(a)
	}
	a.cancel(cause)
}

// drain waits until the connections have closed, their time is up, or an unplanned stop follows. It returns the cause that applies by then:
// a unit that was to restart or to outlive the agent may have been evicted.
func (d drainer) drain(a *attempt) error {
	unbound := d.unbound
	if errors.Is(context.Cause(d.wanted), errReleased) { // it has been serving without a binding
		unbound = newLatch()
	}
	var drained time.Time
	for began := time.Now(); ; {
		unit, changed := a.newestUnit()
		s := d.status(unit)
		cause := cmp.Or(stopRequest(unit, s), context.Cause(d.wanted), context.Cause(a.wanted))
		if first := context.Cause(d.wanted); isPlanned(cause) && errors.Is(first, errAgentLeft) { // its set deletes it for that reason
			cause = first
		}
		left := drainPeriod(s) - time.Since(began)
		if a.connections.count() == 0 {
			drained = cmp.Or(drained, time.Now())
			left = min(left, exitDelay-time.Since(drained))
		}
		switch {
		case unbound.isSet():
			return ErrUnbound
		case !isPlanned(cause), d.link.shutdown.abrupt.isSet(), a.ctx.Err() != nil:
			return cause
		case left <= 0:
			if period := drainPeriod(s); period > 0 && drained.IsZero() {
				d.warn("DrainTimedOut", fmt.Sprintf("The unit is stopped although connections are still open after %s", period))
			}
			return cause
		}
		select {
		case <-a.connections.ended:
		case <-time.After(left):
		case <-changed:
		case <-unbound.done:
		case <-d.link.shutdown.abrupt.done:
		case <-a.ctx.Done():
		}
	}
}

// report is the watcher that shows a drain in the status, unless the control plane has asked for the stop. A unit that outlives the agent
// stays ready, since its published addresses keep working. Any other is not ready, whatever it or its probes report.
func (d drainer) report(a *attempt) {
	if !await(a.ctx, a.reported) { // or that report would undo this one
		return
	}
	d.retractEarlier(a)
	if !rungroup.Sleep(a.ctx, slowStop) || a.outlasts(context.Cause(a.wanted)) || stopRequest(d.unit(), d.status(d.unit())) != nil {
		return
	}
	_, _ = d.write(a.ctx, always, func(unit kind.Instance, s *UnitStatus) error { // the outcome or the next start replaces it
		if s.is(unitstate.Started) {
			s.Ready, s.Reason, s.Message = false, unitstate.ReasonDraining, "the unit finishes its connections before it stops"
		}
		return stopRequest(unit, s)
	})
}

// retractEarlier undoes the report of an earlier process, or one that a restore has brought back, for as long as the attempt is wanted.
func (d drainer) retractEarlier(a *attempt) {
	for a.wanted.Err() == nil {
		unit, changed := a.newestUnit()
		if d.status(unit).is(unitstate.Draining) {
			_, _ = d.write(a.wanted, always, func(_ kind.Instance, s *UnitStatus) error { // it fails only if the attempt is to stop
				if s.is(unitstate.Draining) {
					s.Ready, s.Reason, s.Message = a.ready.Load(), "", ""
				}
				return nil
			})
		}
		await(a.wanted, changed)
	}
}

// connections counts the dialed connections of an attempt that delay a planned stop. A dial is added before it checks that the attempt is
// wanted, and the drainer counts after that has changed. So each dial is either awaited or refused.
type connections struct {
	open  atomic.Int64
	ended chan struct{} // holds a value after the count has fallen to 0
}

// add counts a connection until the first call of release.
func (c *connections) add() (release func()) {
	c.open.Add(1)
	return sync.OnceFunc(func() {
		if c.open.Add(-1) == 0 {
			rungroup.Notify(c.ended)
		}
	})
}

func (c *connections) count() int { return int(c.open.Load()) }

// timeToStop returns how long a planned stop of the unit could take now.
func (b *binding) timeToStop() time.Duration {
	if a := b.running.Load(); a != nil && a.connections.count() > 0 {
		return b.policy.GracePeriod() + drainPeriod(b.status(b.unit()))
	}
	return b.policy.GracePeriod()
}
