package agent

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// The back-off between restarts. A run that lasts as long as the maximum resets it.
const (
	minRestartDelay = time.Second
	maxRestartDelay = time.Minute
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

	previous *outcome // of this worker's last attempt; it changes only between attempts

	perAgent  bool // its set has one unit on each agent, so it neither ends nor moves during a drain
	inherited bool // it was running before this process started
	abandoned bool // the agent stops, and processes of the unit have survived SIGKILL

	wanted   context.Context // canceled when the unit must stop, with an interruption as the cause
	stop     context.CancelCauseFunc
	changed  chan struct{}
	unbound  *latch // the control plane no longer has the binding
	overdue  *latch // the unit has outlived a grace period
	finished *latch // work has returned

	saved  savedUnit
	saving chan struct{} // has a value while saved is in use

	updated atomic.Pointer[latch] // is set and replaced after each change of latest
	latest  atomic.Pointer[kind.Instance]
	running atomic.Pointer[attempt] // nil between attempts
	started atomic.Bool             // this worker has started the unit, or is claiming a start

	// sessions are those under which this worker has claimed an Exclusive unit. Under any other, a different process may be running it.
	sessions sync.Map
}

func (s *supervisor) newWorker(ctx context.Context, unit kind.Instance) *worker {
	w := &worker{
		supervisor: s, key: controller.KeyOf(unit), binding: s.bindingOf(unit), policy: s.status(unit).Policy,
		changed: make(chan struct{}, 1), unbound: newLatch(), overdue: newLatch(), finished: newLatch(),
		saving: make(chan struct{}, 1),
	}
	w.perAgent = unit.GetLabels()[SetLabel] != "" && unit.GetAnnotations()[agentapi.AgentAnnotation] != ""
	w.inherited = !s.synced.isSet() && s.status(unit).Phase == Running
	w.updated.Store(newLatch())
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
	w.noteVersion(unit)
	notify(w.changed)
	w.updated.Swap(newLatch()).set()
}

// watchUnit returns the latest version of the unit, and a channel that is closed when there is another.
func (w *worker) watchUnit() (kind.Instance, <-chan struct{}) {
	updated := w.updated.Load().done
	return w.unit(), updated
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
	if !w.awaitLeftovers() {
		return
	}
	if w.superseded() {
		w.remove(w.workDir())
		return
	}
	var result outcome
	if !w.load(filepath.Join(w.dir, outcomeFile), &result) {
		result = w.execute()
		for id := range w.sessions.Range {
			result.Sessions = append(result.Sessions, id.(string))
		}
		if result.Phase != Bound {
			w.save(outcomeFile, result)
			w.forgetUnit()
		}
	}
	for _, id := range result.Sessions {
		w.sessions.Store(id, true)
	}
	if !w.abandoned && w.reportOutcome(ctx, &result) {
		w.forgetUnit()
		w.remove(w.workDir())
	}
}

// execute runs and restarts the unit until it ends or is interrupted.
func (w *worker) execute() outcome {
	w.awaitAnnouncement()
	w.awaitPredecessors()
	if err := w.createWorkDir(); err != nil { // the machine's fault, which must not fail one unit after the other
		w.log.Warn("returning the unit to the queue", zap.Error(err))
		rungroup.Sleep(w.wanted, retryDelay) // so that the scheduler knows before it gets the unit back
		return interrupted(&interruption{"AgentDiskError", err.Error()})
	}
	delay := minRestartDelay
	for restart := false; ; restart = true {
		a, err := w.begin(restart)
		for errors.Is(err, errContested) {
			if err = w.contest(w.wanted, func() bool { return false }); err == nil {
				a, err = w.begin(restart)
			}
		}
		if err != nil {
			return interrupted(cmp.Or(context.Cause(w.wanted), err))
		}
		began := time.Now()
		result := w.runAttempt(a)
		w.previous = &result
		if result.Reason == errSpecChanged.reason {
			continue
		}
		again := result.Phase == Failed && w.policy.Restart != "" || result.Phase == Succeeded && w.policy.Restart == Always
		if !again || exhausted(w.status(a.unit)) {
			return result
		}
		if time.Since(began) >= maxRestartDelay {
			delay = minRestartDelay
		}
		w.backOff(&result, delay, a.unit.GetGeneration())
		delay = min(2*delay, maxRestartDelay)
	}
}

// backOff reports a run that is to be repeated, and waits for the delay or a new spec.
func (w *worker) backOff(result *outcome, delay time.Duration, generation int64) {
	ctx, cancel := context.WithTimeout(w.wanted, delay)
	defer cancel()
	result.Phase = Bound
	report, cancelReport := context.WithTimeout(w.wanted, minPatience)
	defer cancelReport()
	_, _ = w.write(report, func(error) bool { return ctx.Err() == nil }, result.apply) // the next start replaces it
	for w.unit().GetGeneration() <= generation && ctx.Err() == nil {
		select {
		case <-w.changed:
		case <-ctx.Done():
		}
	}
}
