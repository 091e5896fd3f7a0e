package lastingdata

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// moveRecheck is how often a move is checked for its timeout, and for the budget of its set.
const moveRecheck = time.Second

// MoveTargets is the scheduler's role in a move.
type MoveTargets interface {
	// Choose returns the agent for the data that is on from, or why there is none. unit is nil if the owner has none.
	Choose(ctx context.Context, units *kind.Kind, unit kind.Instance, from string, move *agentapi.DataMove) (target, why string, err error)

	// Reserve reserves capacity for a unit on a target. A nil unit frees it.
	Reserve(units *kind.Kind, key controller.Key, unit kind.Instance, target string)
}

// SetMoveTargets must be called before each controller.Manager starts.
func (p *Records) SetMoveTargets(targets MoveTargets) { p.targets.Store(&targets) }

// mover is the leader's part of moves: see agentapi.DataMove. Wherever it takes a unit, nil means that the owner has none.
type mover struct {
	*Keeper
	env      fleet.Env
	placing  chan struct{} // has a value from the choice of a target until its capacity is reserved
	renewals syncmap.Map   // a renewal by agentapi.DataOwner
}

// renewal is when this leader has first seen a count of agentapi.DataMove.Renewals.
type renewal struct {
	move  int64
	count int
	seen  time.Time
}

// reconcile advances the moves in the records of a unit's name, and reports whether one is under way.
func (m *mover) reconcile(ctx context.Context, key controller.Key, named kind.Instance, leases []*coordinationv1.Lease) (bool, error) {
	var moving, arriving bool
	for _, lease := range leases {
		record, unit := &dataRecord{*agentapi.DataRecordOf(lease), lease}, named
		if record.Move == nil {
			continue
		}
		if unit != nil && m.dataOwner(unit) != record.Owner {
			unit = nil
		}
		if record.Moving() != nil {
			moving = true
			if err := m.advance(ctx, unit, record); err != nil {
				return true, err
			}
		}
		if record.Moving() == nil {
			m.renewals.Delete(record.Owner)
		}
		if m.arrives(unit, record) {
			arriving = true
			m.reserve(key, unit, record.Move.Agent)
		}
		if err := m.followEnded(ctx, unit, record); err != nil {
			return moving, err
		}
	}
	if !arriving {
		m.reserve(key, nil, "")
	}
	return moving, nil
}

// arrives reports whether a unit needs capacity on the target of its move. That lasts until its binding, since the scheduler may learn
// later than this controller that the unit is pinned there.
func (m *mover) arrives(unit kind.Instance, record *dataRecord) bool {
	if unit == nil || m.Status(unit).Ended() || m.Status(unit).Data() == nil {
		return false
	}
	s, move := m.Status(unit), record.Move
	if move.Step != agentapi.MoveDone {
		return move.Step > agentapi.MoveRequested && move.Step < agentapi.MoveDone
	}
	awaitsBinding := s.Agent == "" && s.Reason == unitstate.ReasonDataMoving && s.Data().Generation == move.To
	return unitstatus.Moving(s) || awaitsBinding
}

func (m *mover) reserve(key controller.Key, unit kind.Instance, target string) {
	(*m.records.targets.Load()).Reserve(m.Units, key, unit, target)
}

// followEnded shows in the status of an ended unit where its data has moved.
func (m *mover) followEnded(ctx context.Context, unit kind.Instance, record *dataRecord) error {
	if unit == nil || !m.Status(unit).Ended() || m.Status(unit).Data() == nil {
		return nil
	}
	data, current := *m.Status(unit).Data(), record.Current()
	if current == nil || current.Generation <= data.Generation {
		return nil
	}
	data.Generation, data.Agent, data.Unavailable, data.Reason = current.Generation, current.Agent, "", ""
	return m.Send(ctx, m.env.Client, unit, unitstatus.LocateData{Data: data})
}

func (m *mover) advance(ctx context.Context, unit kind.Instance, record *dataRecord) error {
	e, err := m.records.readDataEpoch(ctx)
	if err != nil {
		return err
	}
	if e.precedes(record.Move.ID) && record.Move.Step >= agentapi.MoveStopped {
		return m.endRestored(ctx, &e, record)
	}
	if why := m.obstacle(&e, unit, record); why != "" {
		return m.cancel(ctx, record, why)
	}
	switch record.Move.Step {
	case agentapi.MoveRequested:
		return m.place(ctx, unit, record)
	case agentapi.MoveChecked:
		unstopped := *record.Move
		err := m.stopWithinBudget(ctx, unit, record)
		if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) {
			record.Move = &unstopped
			return m.cancel(ctx, record, "the unit cannot be stopped: "+err.Error())
		}
		return err
	default: // it is the driver's turn
		return nil
	}
}

func (m *mover) cancel(ctx context.Context, record *dataRecord, why string) error {
	record.CancelMove(why)
	return m.records.writeData(ctx, record)
}

// endRestored ends a move that a backup has. It may have been completed since, which only the agents' reports show. A cache that lacks one
// of those reports makes the write conflict.
func (m *mover) endRestored(ctx context.Context, e *dataEpoch, record *dataRecord) error {
	if record.MoveSource() != nil && (!e.Settled || len(e.Unheard) > 0) {
		return nil
	}
	reported := record.Find(record.Move.To) != nil
	record.CancelMove(restoredDuringMove)
	if !reported { // if the target has it after all, the unit may have used it, so it must not be removed
		record.Drop(func(c agentapi.DataCopy) bool { return c.Generation == record.Move.To })
	}
	return m.records.writeData(ctx, record)
}

const restoredDuringMove = "the control plane was restored"

// obstacle returns why a move must be canceled, or "".
func (m *mover) obstacle(e *dataEpoch, unit kind.Instance, record *dataRecord) string {
	move, source := record.Move, record.MoveSource()
	deleted := unit == nil || unit.GetDeletionTimestamp() != nil
	switch {
	case e.Revision != 0 && e.precedes(move.ID):
		return restoredDuringMove
	case m.sinceRenewal(record) >= agentapi.MoveTimeout:
		return fmt.Sprintf("it was not renewed for %s", agentapi.MoveTimeout)
	case !record.Owner.Member && record.Existed && deleted:
		return "the unit was deleted"
	case source == nil:
		return "the data was given up, replaced or removed"
	case move.Step > agentapi.MoveRequested && m.machineOf(move.Agent) != move.Machine:
		return move.Agent + " is lost, or another machine has taken its name"
	case move.Step >= agentapi.MoveStopped:
		return ""
	case e.precedes(source.Generation) && !e.Settled:
		return e.awaitingTimeout(m.Timeout)
	case e.precedes(source.Generation) && len(e.Unheard) > 0:
		return awaitingAgents(e.Unheard)
	case source.Missing || source.Unreported || source.MovedTo != 0:
		return "the data is not on " + source.Agent + " any more"
	case m.machineOf(source.Agent) == "" || !source.On(source.Agent, m.machineOf(source.Agent)):
		return source.Agent + " is lost, or another machine has taken its name"
	case move.Step > agentapi.MoveRequested && !m.takesUnits(move.Agent):
		return move.Agent + " no longer takes units"
	case unit != nil && unitstatus.HeldByRestore(m.Status(unit)):
		return m.Status(unit).Message
	case unit != nil && unitstatus.OnLastStart(m.Status(unit)):
		return fmt.Sprintf("the unit has no start left (the limit is %d), so a stop would end it", m.Status(unit).Policy.MaxStarts)
	}
	return ""
}

// machineOf returns "" unless an agent is live.
func (m *mover) machineOf(agentName string) string {
	if lease, _ := m.env.Leases.Get(agentapi.LeaseNamespace, m.LeaseName(agentName)); fleet.Live(lease) {
		return fleet.MachineOf(lease)
	}
	return ""
}

func (m *mover) takesUnits(agentName string) bool {
	obj, exists := m.env.Agents.Get("", agentName)
	return exists && fleet.Open(obj)
}

// sinceRenewal returns how long ago a move was requested or renewed. A new leader begins at zero.
func (m *mover) sinceRenewal(record *dataRecord) time.Duration {
	stored, _ := m.renewals.Load(record.Owner)
	last, _ := stored.(renewal)
	if move := record.Move; last.move != move.ID || last.count != move.Renewals {
		last = renewal{move: move.ID, count: move.Renewals, seen: time.Now()}
		m.renewals.Store(record.Owner, last)
	}
	return time.Since(last.seen)
}

func (m *mover) place(ctx context.Context, unit kind.Instance, record *dataRecord) error {
	m.placing <- struct{}{}
	defer func() { <-m.placing }()
	move := record.Move
	target, obstacle, err := (*m.records.targets.Load()).Choose(ctx, m.Units, unit, record.MoveSource().Agent, move)
	if err != nil {
		return err
	}
	if obstacle == "" && m.machineOf(target) == "" {
		obstacle = target + " has no machine ID, which lasting data needs: see its log"
	}
	if obstacle != "" {
		if m.sinceRenewal(record) < moveRecheck { // the caches may lack an agent that the user has just seen become ready
			return nil
		}
		return m.cancel(ctx, record, obstacle)
	}
	move.Step, move.Agent, move.Machine = agentapi.MovePlaced, target, m.machineOf(target)
	if err := m.records.writeData(ctx, record); err != nil {
		return err
	}
	if m.arrives(unit, record) {
		m.reserve(controller.KeyOf(unit), unit, target)
	}
	return nil
}

// stopWithinBudget calls stop as soon as the unit's set, if it has one, can spare it.
func (m *mover) stopWithinBudget(ctx context.Context, unit kind.Instance, record *dataRecord) error {
	if unit == nil || !m.ReplacedBySet(unit) || m.Status(unit).Ended() {
		return m.stop(ctx, unit, record)
	}
	awaited, err := m.Sets.Spare(ctx, m.Client, unit, func() (string, error) {
		if other, err := m.otherMovingMember(ctx, unit, record); other != "" || err != nil {
			return "the move of " + other, err
		}
		return "", m.stop(ctx, unit, record)
	})
	if errors.Is(err, unitset.ErrSparesNone) {
		const why = "the maxUnavailable or minAvailable of its set lets no unit stop: change those, or suspend the unit first"
		return m.cancel(ctx, record, why)
	}
	if err != nil || awaited == "" {
		return err
	}
	record.Move.Note = "waiting for " + awaited
	return m.records.writeData(ctx, record)
}

// otherMovingMember returns the name of a member of the same ordered set that is stopped for a move, or "". The budget does not count a
// member that sleeps or is suspended.
func (m *mover) otherMovingMember(ctx context.Context, unit kind.Instance, record *dataRecord) (string, error) {
	if !record.Owner.Member {
		return "", nil
	}
	_, units, err := m.Sets.Load(ctx, m.Client, controller.Key{Namespace: unit.GetNamespace(), Name: record.Set().Name})
	for _, other := range units {
		if other.GetUID() != unit.GetUID() && unitstatus.Moving(m.Status(other)) {
			return other.GetName(), nil
		}
	}
	return "", client.IgnoreNotFound(err)
}

// stop writes the record and the unit together, so that the next user of the budget sees the stop, and no binding comes between.
func (m *mover) stop(ctx context.Context, unit kind.Instance, record *dataRecord) error {
	move := record.Move
	move.Step, move.Note, move.To = agentapi.MoveStopped, "", max(m.Store.Position().Revision, record.GivenUp+1)
	for _, c := range record.Copies {
		move.To = max(move.To, c.Generation+1)
	}
	writes := []*client.Request{m.records.writeRequest(record)}
	if unit != nil && !m.Status(unit).Ended() && m.Status(unit).Data() != nil {
		data, why := *m.Status(unit).Data(), record.whyMoving()
		data.Unavailable, data.Reason = why, unitstate.ReasonDataMoving
		message := "the unit was stopped for a move of its data to " + move.Agent // this stays, whatever becomes of the move
		evict := unitstatus.Evict{Reason: unitstate.ReasonDataMoving, Message: message}
		write, err := m.SendRequest(m.env.Client, unit, evict, unitstatus.LocateData{Data: data})
		if err != nil {
			return err
		}
		writes = append(writes, write)
	}
	_, err := client.Transact(context.WithValue(ctx, fleet.OwnWrite{}, true), m.env.Client, writes...)
	return err
}

// whyMoving returns "" unless a move keeps the owner's unit from starting.
func (r *dataRecord) whyMoving() string {
	source := r.MoveSource()
	if source == nil || r.Move.Step < agentapi.MoveStopped {
		return ""
	}
	return fmt.Sprintf("its data is being moved from %s to %s", source.Agent, r.Move.Agent)
}

// moveAccess returns the zero value unless a move is why the owner's unit cannot use its directory.
func (d *Keeper) moveAccess(ctx context.Context, record *dataRecord) (dataAccess, error) {
	if why := record.whyMoving(); why != "" {
		e, err := d.records.readDataEpoch(ctx)
		if len(e.Unheard) > 0 && e.precedes(record.Move.ID) {
			return dataAccess{why: awaitingAgents(e.Unheard)}, err
		}
		return dataAccess{why: why, reason: unitstate.ReasonDataMoving}, err
	}
	if current := record.Current(); current != nil && current.MovedTo != 0 {
		const text = `its data has moved from %[1]s to a machine that has not reported it since the restore; start that machine, ` +
			`or run "data give-up" and then "data adopt" to return to the files on %[1]s`
		return dataAccess{why: fmt.Sprintf(text, current.Agent), reason: unitstate.ReasonDataMissing}, nil
	}
	return dataAccess{}, nil
}

// followSurrender switches to the directory to which the current one was surrendered, regardless of the order in which their machines have
// reported.
func (r *dataRecord) followSurrender() {
	for current := r.Current(); current != nil && current.MovedTo > current.Generation; current = r.Current() {
		next := r.Find(current.MovedTo)
		if next == nil || !r.Intact(*next) {
			return
		}
		next.Stray = false
		r.GivenUp, r.LostFor = current.Generation, 0
	}
}

// removeMoved orders the removal of the directories that moves have left behind. The unit must be available on its current directory.
func (r *dataRecord) removeMoved() {
	current := r.Current().Generation
	for i, c := range r.Copies {
		if c.MovedTo == current {
			r.Copies[i].Remove = true
		}
	}
}
