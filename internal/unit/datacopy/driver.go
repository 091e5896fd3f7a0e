package datacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

const (
	renewInterval = agentapi.MoveTimeout / 6

	// readyTimeout is how long a move waits for its unit to be available again.
	readyTimeout = 5 * time.Minute

	// maxRejected limits agentapi.DataMove.Rejected.
	maxRejected = 16
)

// driver is a member's part of one move: see agentapi.DataMove.
type driver struct {
	Pool
	request agentapi.MoveRequest
	units   *kind.Kind
	caller  *caller
	id      int64                // of the agentapi.DataMove, once it may be stored
	writer  *agentapi.DataWriter // as of the check of the source
}

// run leaves the data on the source after an error, unless it also returns where the data has moved.
func (d *driver) run(ctx context.Context) (Moved, error) {
	declared, err := d.declared(d.request.Owner.Resource)
	if err != nil {
		return Moved{}, err
	}
	d.units = declared.Kind.Kind()
	record, err := d.begin(ctx)
	if err == nil && d.id == 0 {
		return Moved{ID: d.nameOf(record.Current().Generation), Agent: record.Current().Agent, Unchanged: true}, nil
	}
	var wasAvailable bool
	if err == nil {
		record, wasAvailable, err = d.move(ctx)
	}
	if err != nil {
		switch record = d.cancel(ctx, err); {
		case record == nil && d.caller.progress.Step == StepCommitting:
			return Moved{}, uncertain(err, d.caller.progress.To)
		case record != nil && record.Move.Step == agentapi.MoveDone: // the commit has lost its response
		case record != nil && record.Move.To != 0 && record.Current() != nil: // the unit was stopped
			return Moved{}, fmt.Errorf("%w; the move is canceled, and the data stays on %s", err, record.Current().Agent)
		default:
			return Moved{}, err
		}
	}
	moved := Moved{ID: d.nameOf(record.Move.To), Agent: record.Move.Agent}
	if err := d.caller.enter(ctx, StepStarting); err != nil {
		return moved, err
	}
	return moved, d.awaitStart(ctx, record.Move.To, wasAvailable)
}

func (d *driver) nameOf(generation int64) string {
	return agentapi.DataDirectory{Owner: d.request.Owner, Generation: generation}.Name()
}

// begin stores the request, after any other move of the data has ended. It leaves id at 0 if there is nothing to do.
func (d *driver) begin(ctx context.Context) (record *agentapi.DataRecord, err error) {
	leases := client.For(d.Client, kind.Lease)
	named := client.Fields(fields.OneTermEqualSelector("metadata.name", d.request.Owner.Lease()))
	err = poll(ctx, func() (bool, error) {
		page, err := leases.List(ctx, client.InNamespace(agentapi.LeaseNamespace), named) // a list has a revision
		if err != nil {
			return false, err
		}
		record = agentapi.DataRecordOf(cmp.Or(page.Items...))
		if err := checkMovable(record); err != nil {
			return false, err
		}
		if record.Moving() != nil {
			d.caller.note("waiting for another move of the data")
			return false, nil
		}
		if settled, err := isSettled(&d.request, record.Current().Agent); settled || err != nil {
			return true, err
		}
		d.id = page.Revision
		record.Move = &agentapi.DataMove{ID: d.id, Step: agentapi.MoveRequested, From: record.Current().Generation, Agent: d.request.To}
		if _, err = leases.Update(ctx, record.InLease(page.Items[0])); apierrors.IsConflict(err) {
			d.id = 0
			return false, nil
		}
		return true, err
	})
	return record, err
}

// move takes a stored request to agentapi.MoveDone.
func (d *driver) move(ctx context.Context) (_ *agentapi.DataRecord, wasAvailable bool, _ error) {
	var renewing sync.WaitGroup
	defer renewing.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	renewing.Go(func() { fail(d.renew(ctx)) })

	var record *agentapi.DataRecord
	err := d.check(ctx)
	if err == nil {
		record, wasAvailable, err = d.stop(ctx)
	}
	if err == nil {
		err = d.copy(ctx, record)
	}
	if err == nil {
		err = d.caller.enter(ctx, StepCommitting)
	}
	if err == nil {
		record, err = d.change(ctx, (*agentapi.DataRecord).CommitMove)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return record, wasAvailable, err
}

// renew returns when the move has ended, or the store has been unavailable for its timeout.
func (d *driver) renew(ctx context.Context) error {
	for rungroup.Sleep(ctx, renewInterval) {
		if _, err := d.change(ctx, func(r *agentapi.DataRecord) { r.Move.Renewals++ }); err != nil {
			return err
		}
	}
	return nil
}

// check waits for the leader to choose a target, and then asks both agents whether they could begin. The scheduler knows nothing of free
// space, so it chooses again if its target cannot.
func (d *driver) check(ctx context.Context) error {
	if err := d.caller.enter(ctx, StepPlacing); err != nil {
		return err
	}
	var rejection error
	for {
		record, err := d.await(ctx, agentapi.MovePlaced, func() {})
		if err != nil && rejection != nil {
			return fmt.Errorf("%w; %w", rejection, err)
		} else if err != nil {
			return err
		}
		export, receipt := requestsOf(record)
		source, err := d.ask(ctx, record.MoveSource().Agent, export)
		if err != nil {
			return err
		}
		target := record.Move.Agent
		d.caller.update(func(p *MoveProgress) { p.To = target })
		receipt.Bytes, d.writer = source.Bytes, source.Writer
		_, rejection = d.ask(ctx, target, receipt)
		if rejection == nil || d.request.To != "" || len(record.Move.Rejected) == maxRejected {
			return rejection
		}
		if _, err := d.change(ctx, func(r *agentapi.DataRecord) { r.Move.Reject(target) }); err != nil {
			return err
		}
	}
}

func (d *driver) ask(ctx context.Context, agentName string, request agentapi.ArchiveRequest) (agentapi.ArchiveResult, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	request.Check = true
	s, err := d.open(ctx, fail, agentName, request)
	if err != nil {
		return agentapi.ArchiveResult{}, err
	}
	return s.receive(ctx, func(byte, []byte) error { return nil })
}

// stop returns once the unit cannot start, and has left its agent.
func (d *driver) stop(ctx context.Context) (_ *agentapi.DataRecord, wasAvailable bool, _ error) {
	if err := d.caller.enter(ctx, StepStopping); err != nil {
		return nil, false, err
	}
	observe := func() {
		if s, _ := d.status(ctx); s != nil && s.Available() { // an error only spares the wait after the move
			wasAvailable = true
		}
	}
	observe()
	if _, err := d.change(ctx, func(r *agentapi.DataRecord) { r.Move.Step = max(r.Move.Step, agentapi.MoveChecked) }); err != nil {
		return nil, false, err
	}
	record, err := d.await(ctx, agentapi.MoveStopped, observe)
	if err != nil {
		return nil, false, err
	}
	return record, wasAvailable, poll(ctx, func() (bool, error) {
		s, err := d.status(ctx)
		return err == nil && (s == nil || !unitstatus.Holds(s)), ignoreTransient(err)
	})
}

// status returns nil if the owner has no unit.
func (d *driver) status(ctx context.Context) (*agent.UnitStatus, error) {
	owner := d.request.Owner
	unit, s, err := d.read(ctx, Unit{Kind: d.units, Namespace: owner.Namespace, Name: owner.Name})
	if err != nil || s.Data() == nil || agentapi.DataOwnerOf(owner.Resource, unit, s.Data().Set) != owner {
		return nil, client.IgnoreNotFound(err)
	}
	return s, nil
}

// awaitStart waits until the unit's status has the new directory, and until the unit is as available as it was.
func (d *driver) awaitStart(ctx context.Context, generation int64, wasAvailable bool) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	var why string
	err := poll(ctx, func() (bool, error) {
		s, err := d.status(ctx)
		if err != nil || s == nil {
			return err == nil, ignoreTransient(err)
		}
		why = cmp.Or(unitstatus.DataObstacle(s), s.Message, "it is "+unitstatus.Of(s).String())
		switch {
		case s.Data().Generation < generation && s.Data().Created:
			return false, nil
		case !wasAvailable || s.Available() || unitstatus.Is(s, unitstate.Suspended|unitstate.Asleep|unitstate.Succeeded):
			return true, nil
		case s.Ended():
			return false, fmt.Errorf("it has ended as %s: %s", s.Phase, why)
		}
		return false, nil
	})
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("after %s: %s", readyTimeout, why)
	}
	return err
}

// await waits for a step of the leader. It calls observe before each read.
func (d *driver) await(ctx context.Context, step agentapi.MoveStep, observe func()) (record *agentapi.DataRecord, err error) {
	err = poll(ctx, func() (bool, error) {
		observe()
		if record, _, err = d.readMove(ctx); err != nil {
			return false, ignoreTransient(err)
		}
		d.caller.note(record.Move.Note)
		return record.Move.Step >= step, nil
	})
	return record, err
}

// moveEnded is the error for a move that is no longer under way.
type moveEnded string

func (e moveEnded) Error() string { return string(e) }

// readMove fails unless the move is under way. It also returns the record of a move that has ended.
func (d *driver) readMove(ctx context.Context) (*agentapi.DataRecord, *coordinationv1.Lease, error) {
	lease, err := client.For(d.Client, kind.Lease).Get(ctx, agentapi.LeaseNamespace, d.request.Owner.Lease())
	if client.IgnoreNotFound(err) != nil {
		return nil, nil, err
	}
	switch record := agentapi.DataRecordOf(lease); {
	case record == nil || record.Move == nil || record.Move.ID != d.id:
		return nil, nil, moveEnded("the move was canceled")
	case record.Moving() == nil:
		return record, nil, moveEnded(record.Move.Note)
	case record.MoveSource() == nil:
		return nil, nil, moveEnded("the data was given up, replaced or removed")
	default:
		return record, lease, nil
	}
}

// change writes the record of a move that is under way. It survives a leader election.
func (d *driver) change(ctx context.Context, edit func(*agentapi.DataRecord)) (record *agentapi.DataRecord, err error) {
	ctx, cancel := context.WithTimeout(ctx, agentapi.MoveTimeout)
	defer cancel()
	stopped := poll(ctx, func() (bool, error) {
		record, err = d.write(ctx, edit)
		return err == nil, ignoreTransient(err)
	})
	return record, cmp.Or(err, stopped)
}

// write is like readMove, and returns the record only if it is stored.
func (d *driver) write(ctx context.Context, edit func(*agentapi.DataRecord)) (*agentapi.DataRecord, error) {
	for {
		record, lease, err := d.readMove(ctx)
		if err != nil {
			return record, err
		}
		edit(record)
		if _, err = client.For(d.Client, kind.Lease).Update(ctx, record.InLease(lease)); err == nil {
			return record, nil
		} else if !apierrors.IsConflict(err) {
			return nil, err
		}
	}
}

// cancel returns the record if it still has the move. The leader cancels a move for which this fails.
func (d *driver) cancel(ctx context.Context, why error) *agentapi.DataRecord {
	if d.id == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	record, _ := d.write(ctx, func(r *agentapi.DataRecord) { r.CancelMove(fmt.Sprintf("%.*s", maxNote, why)) })
	return record
}

// ignoreTransient returns nil for the error of a request that may succeed if it is repeated.
func ignoreTransient(err error) error {
	permanent := errors.As(err, new(moveEnded)) || apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err)
	if permanent {
		return err
	}
	return nil
}

// poll calls done with growing pauses, until it returns true or an error.
func poll(ctx context.Context, done func() (bool, error)) error {
	for delay := 5 * time.Millisecond; ; delay = min(delay*3/2, pollInterval) {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if !rungroup.Sleep(ctx, delay) {
			return context.Cause(ctx)
		}
	}
}
