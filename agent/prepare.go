package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// slowPrepare is how long Runner.Prepare may take before the status shows it.
const slowPrepare = time.Second

const preparingMessage = "the agent is preparing the unit"

// errUnprepared means that the unit's spec is no longer the one that was prepared.
var errUnprepared = errors.New("the unit's spec has changed")

// preparation calls Runner.Prepare: as a step for the version that is to start, and as a watcher for one that is to restart the run.
type preparation struct {
	*binding
	env      *taskEnv
	saved    *savedUnit
	synced   *latch // the supervisor has heard from the control plane
	prepared atomic.Pointer[kind.Instance]
}

// version returns the version for which Runner.Prepare has last succeeded, or nil.
func (p *preparation) version() kind.Instance {
	if prepared := p.prepared.Load(); prepared != nil {
		return *prepared
	}
	return nil
}

// isPrepared reports whether a version of the unit may start.
func (p *preparation) isPrepared(unit kind.Instance) bool {
	if undecodable.Is(unit) {
		return false
	}
	prepared := p.version()
	return p.env.runner.prepare == nil || (prepared != nil && p.kind.SameSpec(prepared, unit))
}

// load finds the version of a Stay unit that an earlier process has prepared, unless its entries of the cache were removed since.
func (p *preparation) load() {
	if p.env.runner.prepare != nil && p.policy.OnLost == Stay && p.env.leases.hasPrepared() {
		if unit := p.dir.loadUnit(preparedFile, p.kind); unit != nil {
			p.prepared.Store(&unit)
		}
	}
}

// save is called after each change of the prepared version or of the policy.
func (p *preparation) save() {
	p.saved.locked(func() {
		if prepared := p.version(); prepared != nil {
			p.dir.saveOrWarn(preparedFile, stamped(p.kind, p.env.ports.withAddresses(prepared)))
		}
	})
}

// chooseVersion lets a prepared version start instead of the latest, so that a machine which reboots is not left without its application.
// After a run, this applies only to a unit that has asked for the restart, or a Stay unit whose container was lost.
func (p *preparation) chooseVersion(s *start) error {
	switch prepared, unit := p.version(), p.unit(); {
	case prepared == nil || p.status(unit).StartedAt == nil || p.kind.SameSpec(prepared, unit):
	case !s.first && !p.mayRestartPrepared(s.previous):
	case p.mustRestart(prepared, unit): // so it runs until the latest is prepared too
		s.version = prepared
	default: // nothing would replace it, so it starts only without a control plane
		ctx, cancel := context.WithTimeout(p.wanted, minPatience)
		defer cancel()
		if !await(ctx, p.synced.done) {
			s.version = prepared
		}
	}
	return nil
}

// mayRestartPrepared reports whether the previous run has asked for a restart that may use the prepared version.
func (p *preparation) mayRestartPrepared(previous *outcome) bool {
	return previous != nil && previous.Restart != "" && (previous.Restart != containerLost || p.saved.stays())
}

// mustRestart reports whether a version of the unit has a spec that replaces the one with which it was started. A unit on its last
// start keeps running, since stopping would end it. So does one whose data is from a later spec.
func (p *preparation) mustRestart(started, unit kind.Instance) bool {
	return !exhausted(p.status(unit)) && p.replaces(started, unit) && !p.env.writer.supersedes(unit)
}

// replaces is mustRestart for a unit that has a start left.
func (p *preparation) replaces(started, unit kind.Instance) (restart bool) {
	if undecodable.Is(started) || undecodable.Is(unit) {
		return false
	}
	if (p.env.runner.restarts == nil && p.policy.Restart != Always) || p.kind.SameSpec(unit, started) {
		return false
	}
	if p.env.runner.restarts == nil {
		return true
	}
	defer func() {
		if v := recover(); v != nil {
			p.log.Error("Runner.Restarts panicked", zap.String("panic", p.env.output.Masked(fmt.Sprint(v))))
			restart = p.policy.Restart == Always
		}
	}()
	return p.env.runner.restarts(p.env.ports.withAddresses(started), p.env.ports.withAddresses(unit))
}

// prepareLatest returns nil once the latest version of the unit is prepared. Otherwise it returns an agentapi.Failure, or why the unit
// must stop.
func (p *preparation) prepareLatest(s *start) error {
	for {
		unit := p.unit()
		if s.version != nil || p.isPrepared(unit) {
			return nil
		}
		if undecodable.Is(unit) {
			failure := &agentapi.Failure{Reason: unitstate.ReasonPrepareFailed, Err: p.decodeError(unit)}
			return cmp.Or[error](context.Cause(p.wanted), failure)
		}
		if p.env.writer.supersedes(unit) {
			return errUnprepared
		}
		p.announceRetry(unit)
		if err := p.prepareVersion(p.wanted, unit); !errors.Is(err, errUnprepared) {
			return err
		}
	}
}

// announceRetry replaces the reason PrepareFailed, since the control plane cannot tell a repeated failure from the previous one otherwise.
func (p *preparation) announceRetry(unit kind.Instance) {
	if s := p.status(unit); s.is(unitstate.Active) && s.Reason == unitstate.ReasonPrepareFailed { // a request to stop may have any reason
		ctx, cancel := context.WithTimeout(p.wanted, minPatience)
		defer cancel()
		p.reportReason(ctx, unitstate.ReasonPreparing, preparingMessage)
	}
}

// prepareVersion calls the application's function, and cancels it with errUnprepared if the spec changes.
func (p *preparation) prepareVersion(ctx context.Context, unit kind.Instance) (err error) {
	ctx, span := p.startSpan(ctx, "prepare", unit, p.status(unit).Starts == 0)
	defer func() { tracing.End(span, err) }()
	p.env.writer.note(unit)
	a := p.env.newAttempt(unit)
	close(a.reported)
	a.lease = a.leases.cache.NewLease()
	defer a.lease.Release()
	var helpers sync.WaitGroup
	defer helpers.Wait()
	a.begin(ctx, false)
	defer a.end()
	helpers.Go(func() { p.reportPreparing(a) })
	helpers.Go(func() {
		if p.awaitUnit(a.ctx, func(now kind.Instance) bool { return !p.kind.SameSpec(now, unit) }) {
			a.cancel(errUnprepared)
		}
	})
	stop := a.trackProcesses()
	defer context.AfterFunc(a.ctx, a.processes.Stop)()
	err = <-a.callAsync(a.ctx, "Runner.Prepare", a.runner.prepare)
	stop()
	if err == nil { // otherwise a run would be stopped for a spec that cannot start
		_, err = a.probesOf(unit)
	}
	switch {
	case ctx.Err() == nil && errors.Is(context.Cause(a.ctx), ErrSpecChanged):
		return &agentapi.Failure{Reason: unitstate.ReasonPrepareFailed, Err: errors.New("Task.Restart is only for Runner.Run")}
	case a.ctx.Err() != nil:
		return context.Cause(a.ctx)
	case err != nil:
		return &agentapi.Failure{Reason: unitstate.ReasonPrepareFailed, Err: err}
	}
	a.leases.setPrepared(a.lease)
	p.prepared.Store(&unit)
	p.save()
	return nil
}

// reportPreparing shows in the status what a slow call of Runner.Prepare is doing.
func (p *preparation) reportPreparing(a *attempt) {
	slow := time.After(slowPrepare)
	for {
		select {
		case <-slow:
		case <-a.changed:
		case <-a.ctx.Done():
			return
		}
		slow = nil
		message := preparingMessage
		if activity := a.activity.Load(); activity != nil {
			message = shorten(*activity)
		}
		p.reportReason(a.ctx, unitstate.ReasonPreparing, message)
	}
}

// watch prepares the specs that are to restart a running attempt. Until that has succeeded, the attempt keeps running.
func (p *preparation) watch(a *attempt) {
	var wanted kind.Instance
	needsWork := func(unit kind.Instance) bool {
		wanted = unit
		current := revisionOf(unit) >= revisionOf(a.unit) || a.cluster != p.link.restored.Load() // a restore can lower revisions
		return current && p.mustRestart(a.unit, unit) && !p.isPrepared(unit)
	}
	for delay := minRestartDelay; p.awaitUnit(a.ctx, needsWork); {
		unit := wanted
		err := p.prepareVersion(a.ctx, unit)
		if err == nil {
			p.announceChange()
			continue
		}
		if errors.As(err, new(*agentapi.Failure)) {
			message := shorten(fmt.Sprintf("the unit keeps running with its previous spec: %v", err))
			p.warn(unitstate.ReasonPrepareFailed, message)
			pause, cancel := context.WithTimeout(a.ctx, delay)
			p.reportReason(pause, unitstate.ReasonPrepareFailed, message)
			p.awaitUnit(pause, func(now kind.Instance) bool { return !p.kind.SameSpec(now, unit) })
			cancel()
			delay = min(2*delay, maxRestartDelay)
		}
		if a.ctx.Err() == nil && !needsWork(p.unit()) { // the change was undone
			p.reportReason(a.ctx, "", "")
		}
	}
}

// awaitWatch gives the watch a moment to catch up with the version that a write has found.
func (p *preparation) awaitWatch() {
	ctx, cancel := context.WithTimeout(p.wanted, retryDelay)
	defer cancel()
	p.awaitUnit(ctx, func(unit kind.Instance) bool { return !p.isPrepared(unit) || hasPredecessor(p.status(unit)) })
}

// handover is the step of a unit that replaces another on this agent.
type handover struct {
	admission
	isPrepared func(kind.Instance) bool
}

// await reports a prepared unit that replaces another on this agent, and waits until the control plane lets it start.
func (h handover) await(next *start) error {
	if !hasPredecessor(h.status(h.unit())) {
		return nil
	}
	for {
		unit, changed := h.watchUnit()
		switch s := h.status(unit); {
		case !h.isPrepared(unit):
			return errUnprepared
		case !hasPredecessor(s):
			return h.awaitPredecessors(next)
		case !s.Keelson.Prepared:
			if _, err := h.write(h.wanted, always, h.markPrepared); err != nil {
				return err
			}
		}
		if !await(h.wanted, changed) {
			return context.Cause(h.wanted)
		}
	}
}

func (h handover) markPrepared(unit kind.Instance, s *UnitStatus) error {
	if hasPredecessor(s) && h.isPrepared(unit) {
		s.Reason, s.Message, s.Keelson.Prepared = "", "", true
	}
	return stopRequest(unit, s)
}

func hasPredecessor(s *UnitStatus) bool { return s.Keelson != nil && s.Keelson.Predecessor != "" }
