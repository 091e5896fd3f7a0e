package agent

import (
	"context"
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// starter records the starts of a binding in the unit's status.
type starter struct {
	*binding
	env       *taskEnv
	saved     *savedUnit
	mayStart  func(kind.Instance) bool
	inherited bool // the unit was running before this process started
}

// begin records a start with the control plane, which makes sure that the binding is still current. Where the policy allows it, the
// unit also starts if the control plane is unreachable. The attempt gets the latest version of the unit, unless s has another.
func (r *starter) begin(s *start) error {
	a, restart := r.env.newAttempt(s.version), s.previous != nil
	s.attempt, a.previous = a, s.previous
	known := r.status(r.unit())
	first := !r.started.Swap(true) && known.is(unitstate.Bound) && known.StartedAt == nil
	if !restart && known.StartedAt == nil && r.link.shutdown.at(draining).isSet() {
		return errDraining
	}
	unit, err := r.claimStart(a, first, restart, known)
	if err != nil || s.version == nil {
		a.unit = unit
		return err
	}
	a.unit, a.before = r.kind.Copy(s.version), nil
	*r.status(a.unit) = *r.status(unit)
	return nil
}

// claimStart returns the unit as it is after the start. Only the first start of a binding is tried without a read: for a later start, a
// stale copy would make claim mistake the previous start for its own.
func (r *starter) claimStart(a *attempt, first, restart bool, known *UnitStatus) (kind.Instance, error) {
	claim := r.claim(a, false)
	stays := r.saved.stays() && (restart || (known.StartedAt != nil && !a.data.mayBeOutdated()))
	serves := r.policy.OnLost != Exclusive && r.policy.Restart == Always && restart
	if r.policy.MaxStarts == 0 && (stays || serves) {
		ctx, cancel := context.WithTimeout(r.wanted, minPatience)
		defer cancel()
		unit, err := r.write(ctx, func(error) bool { return false }, claim)
		if err == nil || final(err) {
			return unit, err
		}
		if r.link.disconnected(err) {
			a.offline = true
			return r.saved.offlineUnit(), r.wanted.Err()
		}
	}
	if first {
		unit, err := r.writeUnread(r.wanted, claim)
		if err == nil {
			return unit, nil
		}
		if apierrors.IsConflict(err) { // after any other error the start may be recorded, and must not count twice
			claim = r.claim(a, false)
		}
	}
	return r.write(r.wanted, func(err error) bool { return r.retriesStart(err, a.previous) }, claim)
}

// retriesStart accepts every error of a start.
func (r *starter) retriesStart(err error, previous *outcome) bool {
	r.awaitRestore(err, previous)
	return true
}

// awaitFeatures briefly waits until this process has reported its features, which decide the needs of a start after an upgrade. It follows
// a read of the unit, and so does not delay a start while the control plane is unreachable.
func (r *starter) awaitFeatures() {
	if !r.link.announced.isSet() {
		ctx, cancel := context.WithTimeout(r.wanted, retryDelay)
		defer cancel()
		await(ctx, r.link.announced.done)
	}
}

// claim returns the change that records one start, however often it is written. running means that the attempt has begun.
func (r *starter) claim(a *attempt, running bool) statusChange {
	var number int32
	return func(unit kind.Instance, s *UnitStatus) error {
		if cause := stopRequest(unit, s); cause != nil {
			return cause
		}
		r.awaitFeatures()
		started := a.unit
		if started == nil {
			if started = unit; !r.mayStart(unit) || hasPredecessor(s) || a.tokens.lacksAny(s) {
				return errUnprepared
			}
		} else if running && publishesPrivatePort(r.status(started), s) {
			return ErrSpecChanged
		}
		// A run from before this process most likely ended with a crash, so it is contested only if the unit would otherwise fail.
		other := r.startedByOther(s)
		contested := other && !running && (!r.inherited || exhausted(s))
		if contested {
			return errContested
		}
		recorded := number != 0 && s.Starts == number && s.is(unitstate.Started) && !other // by a write whose response was lost
		if !recorded {
			if exhausted(s) {
				return errExhausted
			}
			number = s.Starts + 1
			noteUnreportedStop(s, a.previous)
		}
		if r.policy.OnLost == Exclusive {
			current := r.link.session.Load()
			if current == nil || current.remaining(current.id) <= 0 {
				return errors.New("an Exclusive unit waits until a heartbeat is acknowledged")
			}
			r.sessions.Store(current.id, true)
			s.Session = current.id
		}
		if err := a.ports.report(s); err != nil {
			return err
		}
		s.Phase, s.Ready = Running, a.ready.Load()
		if !running {
			probes, err := a.probesOf(started) // if that fails, so does the attempt
			s.Ready = err == nil && a.readyAtStart(&probes)
		}
		s.Reason, s.Message, s.ExitCode = "", "", 0
		s.Starts, s.StartedAt, s.StartedGeneration = number, new(metav1.Now()), started.GetGeneration()
		s.extended().Process = r.link.process
		return nil
	}
}
