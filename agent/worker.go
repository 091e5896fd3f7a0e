package agent

import (
	"context"
	"path/filepath"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/syncmap"
)

// worker runs one binding of a unit, one attempt at a time, and reports how it ended.
type worker struct {
	*supervisor
	key     controller.Key
	binding string
	policy  Policy
	dir     string
	output  *unitLog
	log     *zap.Logger

	// These change only between attempts.
	previous *outcome   // of the last attempt
	record   *runRecord // the last content of runFile, or nil

	perAgent   bool // its set has one unit on each agent, so it neither ends nor moves during a drain
	inherited  bool // it was running before this process started
	mayHaveRun bool // likewise, or it may have been stopping or starting offline

	claimedToStay atomic.Bool // see stays

	abandoned atomic.Bool                   // the agent stops, and processes of the unit have survived SIGKILL
	prepared  atomic.Pointer[kind.Instance] // the version for which Runner.Prepare has last succeeded

	wanted   context.Context // canceled when the unit must stop, with an interruption as the cause
	stop     context.CancelCauseFunc
	changed  chan struct{}
	unbound  *latch // the control plane no longer has the binding
	overdue  *latch // the unit has outlived a grace period
	finished *latch // work has returned

	ports atomic.Pointer[assignment] // nil until a start of a unit that has ports

	saved  savedUnit
	saving chan struct{} // has a value while saved is in use
	inputs workerInputs
	data   workerData
	idle   idleGate

	updated atomic.Pointer[latch] // is set and replaced after each change of latest
	latest  atomic.Pointer[kind.Instance]
	written atomic.Pointer[kind.Instance] // the response to a recent write, or nil
	running atomic.Pointer[attempt]       // nil between attempts
	started atomic.Bool                   // this worker has started the unit, or is claiming a start

	// sessions are those under which this worker has claimed an Exclusive unit. Under any other, a different process may be running it.
	sessions syncmap.Map
}

func (s *supervisor) newWorker(ctx context.Context, unit kind.Instance) *worker {
	w := &worker{
		supervisor: s, key: controller.KeyOf(unit), binding: s.bindingOf(unit), policy: s.status(unit).Policy,
		changed: make(chan struct{}, 1), unbound: newLatch(), overdue: newLatch(), finished: newLatch(),
		saving: make(chan struct{}, 1),
	}
	w.perAgent = unit.GetLabels()[SetLabel] != "" && unit.GetAnnotations()[agentapi.AgentAnnotation] != ""
	w.inherited = !s.synced.isSet() && s.status(unit).Phase == Running
	w.mayHaveRun = !s.synced.isSet() && active(s.status(unit)) && s.status(unit).StartedAt != nil
	if w.record = s.loadRecord(w.binding); w.record != nil {
		w.started.Store(true)
	}
	w.updated.Store(newLatch())
	w.locateData(unit)
	w.dir = filepath.Join(s.root, w.binding)
	w.log = s.agent.cfg.Logger.With(zap.Stringer(s.kind.Singular, w.key))
	w.output = s.agent.logs.open(w.dir, s.maxLogBytes, w.log)
	w.wanted, w.stop = context.WithCancelCause(w.lifetime(ctx))
	return w
}

// lifetime returns the context that is canceled when the agent stops this unit, given that of the supervisor.
func (w *worker) lifetime(ctx context.Context) context.Context {
	if w.perAgent {
		return w.lastToStop
	}
	return ctx
}

// update gives the worker the control plane's current version of its unit.
func (w *worker) update(unit kind.Instance) {
	if known := w.latest.Load(); known != nil && *known == unit {
		return
	}
	w.latest.Store(&unit)
	if cause := stopRequest(unit, w.status(unit)); cause != nil {
		w.stop(cause)
		w.forgetUnit()
	}
	w.followClaim(unit)
	w.noteVersion(unit)
	w.announceChange()
}

// announceChange wakes everything that waits for another version of the unit.
func (w *worker) announceChange() {
	notify(w.changed)
	w.updated.Swap(newLatch()).set()
}

// watchUnit returns the latest version of the unit, and a channel that is closed when there is another.
func (w *worker) watchUnit() (kind.Instance, <-chan struct{}) {
	updated := w.updated.Load().done
	return w.unit(), updated
}

// awaitUnit waits for a version of the unit that matches, and reports false if ctx is canceled first.
func (w *worker) awaitUnit(ctx context.Context, match func(kind.Instance) bool) bool {
	for ctx.Err() == nil {
		unit, changed := w.watchUnit()
		if match(unit) {
			return true
		}
		await(ctx, changed)
	}
	return false
}

func (w *worker) unit() kind.Instance { return *w.latest.Load() }

func (w *worker) unbind() {
	w.unbound.set()
	w.stop(ErrUnbound)
	w.forgetUnit()
}

// superseded reports whether the control plane has freed the unit's resources.
func (w *worker) superseded() bool { return w.unbound.isSet() || !active(w.status(w.unit())) }

// work runs the unit and reports its outcome. ctx is canceled when the agent stops.
func (w *worker) work(ctx context.Context) {
	defer w.finished.set()
	defer w.output.close()
	defer w.agent.inputs.release(w)
	defer w.stop(ErrUnbound)
	if !w.awaitLeftovers() || !w.awaitSweep() {
		return
	}
	if w.superseded() && (w.record == nil || w.record.Outcome != nil) {
		w.remove(w.workDir())
		return
	}
	var result outcome
	if !w.load(filepath.Join(w.dir, outcomeFile), &result) {
		if result = w.execute(); result.unreported {
			return
		}
		result.Sessions = w.ownSessions()
		if result.Phase != Bound {
			w.save(outcomeFile, result)
			w.forgetUnit()
		}
	}
	for _, id := range result.Sessions {
		w.sessions.Store(id, true)
	}
	if !w.abandoned.Load() && w.reportOutcome(ctx, &result) {
		w.forgetUnit()
		w.remove(w.workDir())
	}
}
