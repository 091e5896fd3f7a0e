package datacopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

const (
	// parallelMoves limits how many units of a machine are down at once, and share its uplink.
	parallelMoves = 3

	// maxNamedFailures limits the length of an error.
	maxNamedFailures = 5

	// StepDone follows StepStarting in the progress of a drain.
	StepDone = "Done"
)

// Drain has the settings of controlplane.DataDrain.
type Drain struct {
	Agent, To string

	// Progress is called by one goroutine at a time. It may be nil.
	Progress func(agentapi.DataOwner, MoveProgress)
}

// drainer moves the data of one machine.
type drainer struct {
	Pool
	Drain

	// halt is set when a unit has not become available after its move. No further move begins, since the target may harm others too.
	halt atomic.Pointer[error]

	mayNotWatch bool // see awaitChange

	turn   chan struct{} // has a value while Progress is called, or failed is in use
	failed map[agentapi.DataOwner]error
}

// MoveAll moves all data off an agent that can move.
//
// Meanwhile the agent is cordoned, and not drained, even if it was before. Units therefore wake there until it is their turn, and start
// there again after a canceled move. The caller drains it afterwards.
func (p Pool) MoveAll(ctx context.Context, drain Drain) error {
	if drain.To == drain.Agent {
		return fmt.Errorf("the data cannot move from %q to itself: name another target, or none", drain.Agent)
	}
	d := &drainer{Pool: p, Drain: drain, turn: make(chan struct{}, 1), failed: map[agentapi.DataOwner]error{}}
	work, err := d.survey(ctx)
	if err != nil || work.isEmpty() {
		return err
	}
	if err := d.check(ctx); err != nil {
		return err
	}
	if err := p.label(ctx, d.Agent, map[string]any{agentapi.CordonLabel: "true", agentapi.EvacuateLabel: nil}); err != nil {
		return err
	}
	if err := d.run(ctx); err != nil {
		const text = `%w; %s stays cordoned, and keeps the units that have not moved: repeat the drain, or run "uncordon"`
		return fmt.Errorf(text, err, d.Agent)
	}
	return nil
}

// Evacuate marks an agent as drained, in place of the cordon of MoveAll.
func (p Pool) Evacuate(ctx context.Context, agentName string) error {
	return p.label(ctx, agentName, map[string]any{agentapi.EvacuateLabel: "true", agentapi.CordonLabel: nil})
}

func (p Pool) label(ctx context.Context, agentName string, values map[string]any) error {
	patch, _ := json.Marshal(map[string]any{"metadata": map[string]any{"labels": values}}) // cannot fail
	_, err := client.For(p.Client, kind.Untyped(p.Agents)).Patch(ctx, "", agentName, types.MergePatchType, patch)
	return err
}

// check fails if the target does not exist, or if a member rejects a stream to the agent: for the caller's permissions, an earlier
// release, or an agent that is offline.
func (d *drainer) check(ctx context.Context) error {
	if d.To != "" {
		if _, err := client.For(d.Client, kind.Untyped(d.Agents)).Get(ctx, "", d.To); err != nil {
			return err
		}
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s, err := d.open(ctx, fail, d.Agent, agentapi.ArchiveRequest{Export: []string{"none"}, Check: true})
	if err == nil {
		_, _ = s.receive(ctx, func(byte, []byte) error { return nil }) // no directory has that name
	}
	return err
}

// run repeats its survey, since units can be claimed, and members scaled down, while others move.
func (d *drainer) run(ctx context.Context) error {
	noted := map[agentapi.DataOwner]bool{}
	for d.halt.Load() == nil {
		work, err := d.survey(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && !apierrors.IsServiceUnavailable(err):
			return err
		case err == nil && work.isEmpty():
			return joinFailures(work.failures)
		}
		d.moveQueues(ctx, work.queues)
		if len(work.queues) > 0 {
			continue
		}
		for _, owner := range work.starting {
			if !noted[owner] {
				noted[owner] = true
				d.report(owner, MoveProgress{Step: StepPlacing, From: d.Agent, Note: "waiting for its unit to start"})
			}
		}
		d.awaitChange(ctx, work)
	}
	return *d.halt.Load()
}

// drainWork is the data that remains to be moved.
type drainWork struct {
	queues   [][]agentapi.DataOwner // each has the members of one ordered set, or one other owner
	starting []agentapi.DataOwner   // their units or directories are about to be created
	failures []error                // of the data that is still there

	revision  int64                  // the survey has seen every change up to it; 0 if it has failed
	returning []*agentapi.DataRecord // of the owners in starting that have no unit
}

func (w drainWork) isEmpty() bool { return len(w.queues) == 0 && len(w.starting) == 0 }

func (d *drainer) survey(ctx context.Context) (work drainWork, err error) {
	if work.starting, work.revision, err = d.startingUnits(ctx); err != nil { // first, since such a unit gets a record
		return drainWork{}, err
	}
	records, err := d.records(ctx)
	if err != nil {
		return drainWork{}, err
	}
	queueOf := map[types.UID]int{}
	for _, record := range records {
		if checkMovable(record) != nil || record.Current().Agent != d.Agent {
			continue
		}
		h, err := d.holdersOf(ctx, record)
		if err != nil {
			return drainWork{}, err
		}
		state := record.StateOf(*record.Current(), h.DataHolders)
		switch {
		case h.HasUnit && h.unit.GetAnnotations()[agentapi.AgentAnnotation] != "": // of a perAgent set
		case h.HasUnit && h.unit.GetDeletionTimestamp() != nil && !h.ordered: // the data is removed with it
		case !h.HasUnit && (!h.ordered || !h.HasSet): // it is unowned
		case d.failed[record.Owner] != nil:
			work.failures = append(work.failures, d.failed[record.Owner])
		case h.HasUnit || d.To != "":
			if _, ok := queueOf[record.Owner.UID]; !ok {
				queueOf[record.Owner.UID] = len(work.queues)
				work.queues = append(work.queues, nil)
			}
			at := queueOf[record.Owner.UID]
			work.queues[at] = append(work.queues[at], record.Owner)
		case state == agentapi.DataOwned: // its set creates the member again
			work.starting, work.returning = append(work.starting, record.Owner), append(work.returning, record)
		}
	}
	return work, nil
}

// startingUnits returns the owners of the directories that the agent is about to create for pinned units, and the revision of its first
// list.
func (d *drainer) startingUnits(ctx context.Context) (owners []agentapi.DataOwner, revision int64, _ error) {
	for _, units := range d.Runs {
		k := units.Untyped().Kind
		statusOf, err := agentapi.LocateStatus[agent.UnitStatus](k.Kind().GoType())
		if err != nil {
			return nil, 0, err
		}
		page, err := client.For(d.Client, k).List(ctx, client.Fields(fields.OneTermEqualSelector(agentapi.UnitField, d.Agent)))
		if err != nil {
			return nil, 0, err
		}
		revision = cmp.Or(revision, page.Revision)
		for _, unit := range page.Items {
			s := statusOf(unit)
			creates := unitstatus.Holds(s) && s.Data() != nil && s.Data().Pinned && !s.Data().Created
			if creates && unit.GetAnnotations()[agentapi.AgentAnnotation] == "" {
				owners = append(owners, ownerOf(k.Kind().String(), unit, s))
			}
		}
	}
	return owners, revision, nil
}

// records returns the records of the pool's units.
func (p Pool) records(ctx context.Context) (records []*agentapi.DataRecord, _ error) {
	labeled := client.Labels(labels.SelectorFromSet(labels.Set{agentapi.DataLabel: "true"}))
	page, err := client.For(p.Client, kind.Lease).List(ctx, client.InNamespace(agentapi.LeaseNamespace), labeled)
	for _, lease := range page.Items {
		if record := agentapi.DataRecordOf(lease); record != nil && p.runs(record.Owner.Resource) {
			records = append(records, record)
		}
	}
	return records, err
}

// Remaining returns the IDs of the directories whose files only an agent has.
func (p Pool) Remaining(ctx context.Context, agentName string) (ids []string, _ error) {
	records, err := p.records(ctx)
	for _, record := range records {
		for _, c := range record.Copies {
			if c.Agent == agentName && record.IsOnlyCopy(c) {
				ids = append(ids, agentapi.DataDirectory{Owner: record.Owner, Generation: c.Generation}.Name())
			}
		}
	}
	return ids, err
}

func (d *drainer) moveQueues(ctx context.Context, queues [][]agentapi.DataOwner) {
	var moving sync.WaitGroup
	defer moving.Wait()
	slots := make(chan struct{}, parallelMoves)
	for _, queue := range queues {
		slots <- struct{}{}
		moving.Go(func() {
			defer func() { <-slots }()
			for _, owner := range queue {
				if ctx.Err() == nil && d.halt.Load() == nil {
					d.move(ctx, owner)
				}
			}
		})
	}
}

func (d *drainer) move(ctx context.Context, owner agentapi.DataOwner) {
	err := d.tryMove(ctx, owner)
	if err == nil || errors.Is(err, ErrImmovable) { // the next survey sees what has changed
		return
	}
	err = fmt.Errorf("%s: %w", owner.Describe(), err)
	if errors.Is(err, ErrNotReady) {
		d.halt.Store(&err)
	}
	d.turn <- struct{}{}
	defer func() { <-d.turn }()
	d.failed[owner] = err
}

func (d *drainer) tryMove(ctx context.Context, owner agentapi.DataOwner) error {
	lease, err := client.For(d.Client, kind.Lease).Get(ctx, agentapi.LeaseNamespace, owner.Lease())
	if err != nil {
		return err
	}
	record := agentapi.DataRecordOf(lease)
	if err := checkMovable(record); err != nil {
		return err
	}
	id := agentapi.DataDirectory{Owner: owner, Generation: record.Current().Generation}.Name()
	var last MoveProgress
	moved, err := d.Move(ctx, Move{ID: id, From: d.Agent, To: d.To}, func(p MoveProgress) {
		last = p
		d.report(owner, p)
	})
	if err == nil {
		d.report(owner, MoveProgress{Step: StepDone, From: d.Agent, To: moved.Agent, Bytes: last.Bytes, Files: last.Files})
	}
	return err
}

func (d *drainer) report(owner agentapi.DataOwner, p MoveProgress) {
	d.turn <- struct{}{}
	defer func() { <-d.turn }()
	if d.Progress != nil {
		d.Progress(owner, p)
	}
}

// joinFailures returns an error of one line, or nil.
func joinFailures(failures []error) error {
	if len(failures) == 0 {
		return nil
	}
	err := failures[0]
	for _, failure := range failures[1:min(len(failures), maxNamedFailures)] {
		err = fmt.Errorf("%w; %w", err, failure)
	}
	if more := len(failures) - maxNamedFailures; more > 0 {
		err = fmt.Errorf("%w; %d more moves have failed", err, more)
	}
	return err
}
