package agent

import (
	"cmp"
	"context"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// follower is the watcher that compares a run with the control plane's version of its unit.
type follower struct {
	*binding
	preparation *preparation
	claim       func(a *attempt, running bool) statusChange
}

func (f follower) watch(a *attempt) { a.requestStop(f.follow(a)) }

// follow keeps a running attempt and the control plane in agreement, and returns why the attempt must stop. A restore can revert the unit
// to an earlier spec, phase or readiness. The informer cannot distinguish that from a late event, so a read confirms each difference. A
// read also follows each restore, since the informer may not show it at all: see noteRestored.
func (f follower) follow(a *attempt) (err error) {
	report := &runReport{follower: f, attempt: a}
	if a.offline {
		_, err = f.write(a.ctx, report.again, report.change())
	}
	close(a.reported)
	outdated := func(unit kind.Instance) bool {
		return f.preparation.mustRestart(a.unit, unit) && f.preparation.isPrepared(unit)
	}
	restartDue := func(unit kind.Instance) bool {
		if undecodable.Is(unit) { // it could not start again
			return false
		}
		s := f.status(unit)
		return s.is(unitstate.Started) && agentapi.RestartRequested(unit, s.Fence, s.Starts) && !exhausted(s)
	}
	differs := func(seen kind.Instance) bool {
		return seen != a.before && (outdated(seen) || restartDue(seen) || f.status(seen).is(unitstate.Bound))
	}
	readinessDiffers := func(seen kind.Instance, ready bool) bool {
		return seen != a.before && f.status(seen).is(unitstate.Started) && f.status(seen).Ready != ready
	}
	shownReady, cluster := f.status(a.unit).Ready, f.confirmedIn.Load()
	for err == nil {
		_, changed := f.watchUnit()
		checked := cluster
		cluster = f.link.restored.Load()
		restored := cluster != checked
		if restored || differs(f.unit()) {
			var since time.Time
			_, err = f.write(a.ctx, report.again, func(unit kind.Instance, s *UnitStatus) error {
				if outdated(unit) {
					since = cmp.Or(since, time.Now())
					return cmp.Or(f.restartObstacle(a, unit, since), ErrSpecChanged)
				}
				if restartDue(unit) {
					since = cmp.Or(since, time.Now())
					return cmp.Or[error](f.restartObstacle(a, unit, since), errRestarted)
				}
				if !s.is(unitstate.Bound) {
					return nil
				}
				return report.change()(unit, s)
			})
		}
		if s := f.status(f.unit()); err == nil && f.startedByOther(s) && s.Starts >= f.status(a.unit).Starts {
			err = f.contest(a.ctx, a.ready.Load)
		}
		if seen := f.unit(); err == nil && readinessDiffers(seen, shownReady) {
			shownReady = !shownReady
			err = f.restoreReadiness(a, shownReady)
		}
		if err == nil && restored {
			err = f.restoreReadiness(a, !a.ready.Load())
		}
		if err == nil && !await(a.ctx, changed) {
			err = a.ctx.Err()
		}
	}
	return err
}

// runReport records the start of a run that has already begun. A restore holds back such a write like any other start.
type runReport struct {
	follower
	attempt   *attempt
	continues bool // the write says that the run continues, which is enough for a job that only waits for the reports of results
}

func (r *runReport) change() statusChange {
	claim := r.claim(r.attempt, true)
	return func(unit kind.Instance, s *UnitStatus) error {
		err := claim(unit, s)
		if err == nil && r.continues {
			s.Reason, s.Message = unitstate.ReasonContinued, agentapi.BeganAfterBackup
		}
		return err
	}
}

// again accepts every error, but first waits for as long as a restore would deny the write again.
func (r *runReport) again(err error) bool {
	awaitsResults := heldBack(err) && !awaitsData(err) && r.policy.OnLost != Exclusive
	if awaitsResults && !r.continues {
		r.continues = true
	} else if heldBack(err) {
		_ = r.ask(r.attempt.ctx, agentapi.WaitingStart{Admitted: true}, func(agentapi.StartVerdict) {}) // the write sees a cancellation
	}
	return true
}

// restartObstacle returns nil if an attempt may stop in order to restart. Otherwise it returns why it must stop instead, or an error that
// is not final if that is not known yet.
//
// A new spec may also suspend, cancel or reassign the unit. Only the control plane knows a unit's Needs, and its request to stop follows in
// a later write. Meanwhile it denies every start, so a dry run of one tells the cases apart. An admission plugin may deny that too,
// so the request is awaited only for a while after the first call, which was at since. A unit whose data holds back its next start
// keeps running for as long as that lasts.
func (f follower) restartObstacle(a *attempt, unit kind.Instance, since time.Time) error {
	if cause := stopRequest(unit, f.status(unit)); cause != nil {
		return cause
	}
	late := time.Since(since) > writeTimeout
	if late && a.data.root == "" {
		return nil
	}
	unit = f.kind.Copy(unit)
	s := f.status(unit)
	s.Phase, s.Starts, s.Session = Running, s.Starts+1, f.status(a.unit).Session
	if s.Reason == unitstate.ReasonContinued { // unlike that run, the next one is a new start
		s.Reason = ""
	}
	ctx, cancel := context.WithTimeout(a.ctx, writeTimeout)
	defer cancel()
	_, err := unitsOf(f.binding).UpdateStatus(ctx, unit, client.DryRun())
	invalid := apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) // by the application's own validation
	mayBeStopping := err != nil && !invalid && !late
	if awaitsData(err) || mayBeStopping {
		return err
	}
	return nil
}

// restoreReadiness reports the readiness again if the unit's status shows a different value. A unit reports it only when it changes.
func (f follower) restoreReadiness(a *attempt, shown bool) error {
	if shown == a.ready.Load() {
		return nil
	}
	_, err := f.write(a.ctx, always, func(_ kind.Instance, s *UnitStatus) error {
		if contested := f.startedByOther(s) && s.Starts >= f.status(a.unit).Starts; s.is(unitstate.Started) && !contested {
			s.Ready = a.ready.Load() && !s.is(unitstate.Draining)
		}
		return nil
	})
	return err
}
