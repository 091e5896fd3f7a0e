package agent

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// writeTimeout bounds one attempt to write a unit's status.
const writeTimeout = 15 * time.Second

// begin records a start with the control plane, which makes sure that the binding is still current. Where the policy allows it, the
// unit also starts if the control plane is unreachable. The attempt gets the latest version of the unit, unless version is set.
func (w *worker) begin(version kind.Instance) (*attempt, error) {
	a, restart := w.newAttempt(version), w.previous != nil
	known := w.status(w.unit())
	first := !w.started.Swap(true) && known.Phase == Bound && known.StartedAt == nil
	if !restart && known.StartedAt == nil && w.agent.draining.isSet() {
		return nil, errDraining
	}
	unit, err := w.claimStart(a, first, restart, known)
	if err != nil || version == nil {
		a.unit = unit
		return a, err
	}
	a.unit, a.before = w.kind.Copy(version), nil
	*w.status(a.unit) = *w.status(unit)
	return a, nil
}

// claimStart returns the unit as the start has left it. Only the first start of a binding is tried without a read: for a later one, a
// stale copy would make claim take the previous start for its own.
func (w *worker) claimStart(a *attempt, first, restart bool, known *UnitStatus) (kind.Instance, error) {
	claim := w.claim(a, false)
	stays := w.stays() && (restart || known.StartedAt != nil && !w.mayHaveOutdatedData())
	serves := w.policy.OnLost != Exclusive && w.policy.Restart == Always && restart
	if w.policy.MaxStarts == 0 && (stays || serves) {
		ctx, cancel := context.WithTimeout(w.wanted, minPatience)
		defer cancel()
		unit, err := w.write(ctx, func(error) bool { return false }, claim)
		if err == nil || final(err) {
			return unit, err
		}
		if w.agent.disconnected(err) {
			a.offline = true
			return w.offlineUnit(), w.wanted.Err()
		}
	}
	if first {
		unit, err := w.writeUnread(w.wanted, claim)
		if err == nil {
			return unit, nil
		}
		if apierrors.IsConflict(err) { // after any other error the start may be recorded, and must not count twice
			claim = w.claim(a, false)
		}
	}
	return w.write(w.wanted, w.retriesStart, claim)
}

// claim returns the change that records one start, however often it is written. running means that the attempt has begun.
func (w *worker) claim(a *attempt, running bool) func(kind.Instance, *UnitStatus) error {
	var number int32
	return func(unit kind.Instance, s *UnitStatus) error {
		if cause := stopRequest(unit, s); cause != nil {
			return cause
		}
		started := a.unit
		if started == nil {
			if started = unit; !w.isPrepared(unit) || hasPredecessor(s) {
				return errUnprepared
			}
		}
		// A run from before this process most likely ended with a crash, so it is contested only if the unit would otherwise fail.
		other := w.startedByOther(s)
		if other && !running && (!w.inherited || exhausted(s)) {
			return errContested
		}
		// Otherwise an earlier write succeeded, and its response was lost.
		if number == 0 || s.Starts != number || s.Phase != Running || other {
			if exhausted(s) {
				return errExhausted
			}
			number = s.Starts + 1
			w.noteUnreportedStop(s)
		}
		if w.policy.OnLost == Exclusive {
			current := w.agent.session.Load()
			if current == nil || current.remaining(current.id) <= 0 {
				return errors.New("an Exclusive unit waits until a heartbeat is acknowledged")
			}
			w.sessions.Store(current.id, true)
			s.Session = current.id
		}
		if err := w.reportPorts(s); err != nil {
			return err
		}
		s.Phase, s.Ready = Running, a.ready.Load()
		if !running {
			probes, err := w.probesOf(a, started) // if that fails, so does the attempt
			s.Ready = err == nil && w.readyAtStart(&probes)
		}
		s.Reason, s.Message, s.ExitCode = "", "", 0
		s.Starts, s.StartedAt, s.StartedGeneration = number, new(metav1.Now()), started.GetGeneration()
		s.extended().Process = w.agent.process
		return nil
	}
}

// reportOutcome retries until the control plane has the outcome, the binding is gone, or shortly after stopping is canceled. It
// reports whether the control plane is known to be done with the binding.
func (w *worker) reportOutcome(stopping context.Context, result *outcome) bool {
	ctx, cancel := context.WithCancel(context.WithoutCancel(stopping))
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		select {
		case <-ctx.Done():
		case <-w.unbound.done:
		case <-stopping.Done():
			rungroup.Sleep(ctx, minPatience)
		}
	})
	change, silent := result.apply, w.succeededSilently(ctx, result)
	if silent {
		change = result.applyWithoutOutput
	} else {
		w.saveLog(ctx)
	}
	written, err := w.writeUnread(ctx, change)
	if err != nil {
		written, err = w.write(ctx, always, change)
	}
	// A member of an earlier release drops NoOutput. After an error the outcome may be stored even so, if a response was lost.
	if silent && (err != nil || !w.status(written).hasNoOutput()) {
		w.saveLog(ctx)
	}
	return err == nil && !active(w.status(written)) || w.superseded()
}

// succeededSilently reports whether ExtendedStatus.NoOutput can stand for the saved log. After any other outcome the unit may lose its
// binding, and then the agent could no longer save the log if the control plane ignores that field.
func (w *worker) succeededSilently(ctx context.Context, result *outcome) bool {
	if result.Phase != Succeeded || w.savedLogBytes < 0 {
		return false
	}
	tail, omitted, err := w.output.tail(ctx, 1)
	return err == nil && len(tail) == 0 && omitted == 0
}

// saveLog copies the end of the log to the control plane.
func (w *worker) saveLog(ctx context.Context) {
	if w.savedLogBytes < 0 || w.agent.cloned.Load() || w.unbound.isSet() || w.unit().GetDeletionTimestamp() != nil {
		return
	}
	tail, omitted, err := w.output.tail(ctx, w.savedLogBytes)
	query := url.Values{"fence": {strconv.FormatInt(w.status(w.unit()).Fence, 10)}, "omitted": {strconv.FormatInt(omitted, 10)}}
	request := &client.Request{
		Verb: client.Create, Kind: w.kind, Namespace: w.key.Namespace, Name: w.key.Name,
		Subresource: agentapi.SavedLogSubresource, Call: &kind.Call{Query: query, Body: tail},
	}
	if err == nil {
		// An internal error, such as a full store, must not hold back the unit's status.
		transient := func(err error) bool { return w.agent.disconnected(err) && !apierrors.IsInternalError(err) }
		err = w.retry(ctx, transient, func(ctx context.Context) error {
			response, err := w.agent.Client().Do(ctx, request)
			if err != nil {
				return err
			}
			return response.Body.Close()
		})
	}
	if err != nil && !errors.Is(err, ErrUnbound) && ctx.Err() == nil {
		w.log.Warn("cannot copy the unit's log to the control plane", zap.Error(err))
	}
}

// write changes the unit's status if this worker's binding is still current, and returns the result.
func (w *worker) write(ctx context.Context, again func(error) bool, change func(kind.Instance, *UnitStatus) error) (kind.Instance, error) {
	units := client.For(w.agent.Client(), kind.Untyped(w.kind))
	var written kind.Instance
	err := w.retry(ctx, again, func(ctx context.Context) (err error) {
		written, err = units.MutateStatus(ctx, w.key.Namespace, w.key.Name, func(unit kind.Instance) error {
			if !w.owns(unit) {
				return ErrUnbound
			}
			return change(unit, w.status(unit))
		})
		return err
	})
	if err == nil {
		w.noteWritten(written)
	}
	return written, err
}

// writeUnread tries once to change the status without reading the unit first. It fails with a conflict if the agent's copy is stale, so no
// error of it is final.
func (w *worker) writeUnread(ctx context.Context, change func(kind.Instance, *UnitStatus) error) (kind.Instance, error) {
	unit := w.unit()
	if own := w.written.Load(); own != nil && revisionOf(*own) > revisionOf(unit) { // a short run ends before the watch shows its start
		unit = *own
	}
	if !w.owns(unit) || unit.GetResourceVersion() == "" {
		return nil, ErrUnbound
	}
	unit = w.kind.Copy(unit)
	if err := change(unit, w.status(unit)); err != nil {
		return nil, err
	}
	unit.SetManagedFields(nil) // they are half of the JSON, and a write of the status ignores them
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	written, err := client.For(w.agent.Client(), kind.Untyped(w.kind)).UpdateStatus(ctx, unit)
	if err == nil {
		w.noteWritten(written)
	}
	return written, err
}

func (w *worker) noteWritten(unit kind.Instance) {
	w.written.Store(&unit)
	w.noteVersion(unit)
}

// owns reports whether this worker may change the status of a version of its unit.
func (w *worker) owns(unit kind.Instance) bool {
	s := w.status(unit)
	_, own := w.sessions.Load(s.Session)
	return w.bindingOf(unit) == w.binding && active(s) && (s.Session == "" || own) && !w.agent.cloned.Load()
}

// retry repeats a request while again accepts its error.
func (w *worker) retry(ctx context.Context, again func(error) bool, request func(context.Context) error) error {
	warned := false
	for delay := 50 * time.Millisecond; ; delay = min(2*delay, retryDelay) {
		one, cancel := context.WithTimeout(ctx, writeTimeout)
		err := request(one)
		cancel()
		if apierrors.IsForbidden(err) && w.isUnbound(ctx) {
			err = ErrUnbound
		}
		if err == nil || final(err) || !again(err) {
			return err
		}
		if delay == retryDelay && !warned {
			warned = true
			w.log.Warn("cannot report the unit's state; retrying", zap.Error(err))
		}
		if !rungroup.Sleep(ctx, delay) {
			return errors.Join(ctx.Err(), err)
		}
	}
}

// isUnbound reports whether the control plane confirms that the binding is gone. An agent is denied access to such a unit, but other
// authorizers and admission plugins deny requests too.
func (w *worker) isUnbound(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	selector := fields.SelectorFromSet(fields.Set{agentapi.UnitField: w.agent.id.Name, "metadata.name": w.key.Name})
	page, err := client.For(w.agent.Client(), kind.Untyped(w.kind)).List(ctx, client.InNamespace(w.key.Namespace), client.Fields(selector))
	return err == nil && (len(page.Items) == 0 || w.bindingOf(page.Items[0]) != w.binding)
}

func always(error) bool { return true }

// final reports whether an error means that the unit must not run, or not yet.
func final(err error) bool {
	return errors.Is(err, ErrUnbound) || errors.Is(err, errContested) || errors.Is(err, errUnprepared) || errors.As(err, new(*interruption))
}
