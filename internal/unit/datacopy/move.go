package datacopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The values of MoveProgress.Step, in order.
const (
	StepPlacing      = "Placing"      // the leader chooses the target, and both agents are checked
	StepStopping     = "Stopping"     // the unit stops as soon as its set can spare it
	StepCopying      = "Copying"      // the files are being transferred
	StepSurrendering = "Surrendering" // the target has all files
	StepCommitting   = "Committing"   // the source has surrendered its directory
	StepStarting     = "Starting"     // the data has moved
)

var (
	// ErrImmovable is wrapped by the error for data that cannot move to any target.
	ErrImmovable = errors.New("the data cannot move")

	// ErrNotReady is wrapped by the error for data that has moved, if its unit was available and has not become so again.
	ErrNotReady = errors.New("the data has moved, but its unit is not available")
)

// Move has the settings of controlplane.DataMove.
type Move struct {
	Unit     Unit
	ID       string
	From, To string
}

// MoveProgress and Moved have the fields of the types of the same names in package controlplane.
type (
	MoveProgress = agentapi.MoveProgress
	Moved        = agentapi.Moved
)

// Move asks a member to move data, and waits for the result. report may be nil. The move waits for report whenever the step changes.
func (p Pool) Move(ctx context.Context, m Move, report func(MoveProgress)) (Moved, error) {
	request, now, err := p.moveRequest(ctx, m)
	if err != nil {
		return Moved{}, err
	}
	if settled, err := isSettled(&request, now.Agent); err != nil {
		return Moved{}, err
	} else if settled {
		return now, nil
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s, err := p.open(ctx, fail, request.From, agentapi.ArchiveRequest{Move: &request})
	if err != nil {
		return Moved{}, err
	}
	s.agent = "the control plane"
	var last MoveProgress
	result, err := s.receive(ctx, func(channel byte, data []byte) error {
		if channel != agentapi.ProgressFrame && channel != agentapi.StepFrame {
			return nil
		}
		last = MoveProgress{}
		if err := json.Unmarshal(data, &last); err != nil {
			return err
		}
		if report != nil {
			report(last)
		}
		if channel == agentapi.StepFrame && ctx.Err() == nil {
			_ = s.Send(duplex.Stdin, []byte(last.Step)) // the output shows why it fails
		}
		return nil
	})
	switch {
	case result.Error != "" && result.Moved.ID != "":
		return result.Moved, fmt.Errorf("%w: %s", ErrNotReady, result.Error)
	case result.Error != "":
		return Moved{}, errors.New(result.Error)
	case err != nil && (last.Step == StepCommitting || last.Step == StepStarting):
		return Moved{}, uncertain(err, last.To)
	case err != nil && last.Step != "" && ctx.Err() == nil:
		const text = "%w; the data stays on %s, and the move is canceled within %s: then try again"
		return Moved{}, fmt.Errorf(text, err, request.From, agentapi.MoveTimeout)
	}
	return result.Moved, err
}

func uncertain(err error, target string) error {
	return fmt.Errorf(`%w; the data may have moved to %s: see "data list"`, err, target)
}

// moveRequest returns the request for a move, and where the data is now.
func (p Pool) moveRequest(ctx context.Context, m Move) (request agentapi.MoveRequest, now Moved, err error) {
	id := m.ID
	if (id == "") == (m.Unit.Name == "") {
		return request, now, errors.New("want either an ID or the name of a unit")
	}
	if id == "" {
		if id, err = p.IDOf(ctx, m.Unit); errors.Is(err, errNoData) {
			return request, now, fmt.Errorf("%w: %w", ErrImmovable, err)
		} else if err != nil {
			return request, now, err
		}
	}
	dir, place, err := Find(ctx, p.Client, id)
	if err != nil {
		return request, now, err
	}
	lease, err := client.For(p.Client, kind.Lease).Get(ctx, agentapi.LeaseNamespace, dir.Owner.Lease())
	if err != nil {
		return request, now, err
	}
	record := agentapi.DataRecordOf(lease)
	if err := checkMovable(record); err != nil {
		return request, now, err
	}
	if m.ID != "" && record.Current().Generation != dir.Generation {
		return request, now, fmt.Errorf(`%w: no unit would use %s: see "data export" and "data remove"`, ErrImmovable, id)
	}
	request = agentapi.MoveRequest{Owner: dir.Owner, From: cmp.Or(m.From, place.Agent), To: m.To}
	return request, Moved{ID: id, Agent: place.Agent, Unchanged: true}, nil
}

// checkMovable fails unless a record, which may be nil, has a current directory that can move.
func checkMovable(record *agentapi.DataRecord) error {
	switch {
	case record == nil || record.Current() == nil:
		return fmt.Errorf(`%w: no unit would use it: see "data export" and "data remove"`, ErrImmovable)
	case record.PerAgent != nil || record.Claimed:
		return fmt.Errorf("%w: it belongs to the unit of a perAgent set, which runs only on %s", ErrImmovable, record.Current().Agent)
	case record.Idle:
		return fmt.Errorf("%w: its unit is idle, so its set replaces it elsewhere with an empty directory", ErrImmovable)
	}
	return nil
}

// isSettled reports whether data that is on an agent needs no move.
func isSettled(request *agentapi.MoveRequest, agentName string) (bool, error) {
	switch {
	case agentName == request.From:
		return agentName == request.To, nil
	case request.To != "" && request.To != agentName:
		return false, fmt.Errorf("the data is on %s, not on %s", agentName, request.From)
	}
	return true, nil
}
