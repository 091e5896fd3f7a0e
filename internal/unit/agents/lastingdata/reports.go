package lastingdata

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// maxGeneration is above every revision that a restore chooses.
const maxGeneration = 1 << 53

// dataReporter is the machine that has sent an agentapi.DataRequest.
type dataReporter struct {
	*Records
	id      agentapi.ID
	machine string
}

// Serve serves agentapi.DataSubresource.
func (p *Records) Serve(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	id, _ := agentapi.Parse(call.User.Username, call.User.Groups)
	if name := call.Object.GetName(); id.Resource != p.Resource || id.Name != name {
		return nil, apierrors.NewForbidden(p.Kind.GroupResource(), name, errors.New("only its own agent may report its data"))
	}
	var request agentapi.DataRequest
	short := bytes.Count(call.Body, []byte(",")) <= 64*agentapi.MaxDataBatch // an empty item takes far more memory than its text
	decoded := short && json.Unmarshal(call.Body, &request) == nil
	if !decoded || max(len(request.Found), len(request.Removed), len(request.Empty), len(request.Surrendered)) > agentapi.MaxDataBatch {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("want a report of at most %d directories in JSON", agentapi.MaxDataBatch))
	}
	lease, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease())
	if err != nil {
		return nil, err
	}
	registered := fleet.Holder(lease) == id.Instance && fleet.Live(lease)
	if !registered || fleet.MachineOf(lease) == "" || len(fleet.MachineOf(lease)) > 64 {
		return nil, p.tooEarly(id, "the agent has not registered its machine's ID")
	}
	r := &dataReporter{Records: p, id: id, machine: fleet.MachineOf(lease)}
	var response agentapi.DataResponse
	switch {
	case request.Open != nil:
		response, err = r.open(ctx, &request)
	case len(request.Found) > 0 || request.Complete:
		err = r.found(ctx, &request)
	case len(request.Surrendered) > 0:
		err = r.surrendered(ctx, request.Surrendered)
	case len(request.Removed) > 0:
		err = r.removed(ctx, request.Removed)
	case len(request.Empty) > 0:
		err = r.empty(ctx, request.Empty)
	default:
		response.Remove = r.orders()
	}
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(response)
	return membody.New(body), err
}

// tooEarly is the error of a request that the agent should retry. After a 503, it would leave this member and end its watches.
func (p *Records) tooEarly(id agentapi.ID, why string) error {
	return apierrors.NewConflict(p.Kind.GroupResource(), id.Name, errors.New(why))
}

// open records the directory of a bound unit, or reports whether an absent one has existed.
func (r *dataReporter) open(ctx context.Context, request *agentapi.DataRequest) (response agentapi.DataResponse, _ error) {
	dir, absent := *request.Open, request.Absent
	unit, d, err := r.userOf(ctx, dir)
	if err != nil {
		return response, err
	}
	e, err := r.readDataEpoch(ctx)
	if err != nil {
		return response, err
	}
	record, err := r.readData(ctx, dir.Owner)
	if err != nil {
		return response, err
	}
	data := d.Status(unit).Data()
	record.recover(data)
	if why := record.supersedes(data); why != "" {
		return response, r.tooEarly(r.id, why) // the unit is about to be stopped
	}
	known := record.Find(dir.Generation)
	if known != nil && known.Stray {
		known = nil
	}
	if why := d.holdsBack(&e, unit, known != nil); why != "" {
		return response, fleet.HeldBack(apierrors.NewConflict(r.Kind.GroupResource(), r.id.Name, errors.New(why)), why)
	}
	offered := agentapi.DataDirectory{Owner: dir.Owner, Generation: request.Offered}
	kept := known != nil && !known.Remove
	if kept && offered.Generation > dir.Generation && r.mayExist(offered) {
		return response, r.outrank(ctx, record, dir.Generation, offered.Generation)
	}
	record.Existed, record.Idle = true, !data.Pinned
	if _, err := d.noteOwner(ctx, unit, record); err != nil {
		return response, err
	}
	opened := agentapi.DataCopy{Generation: dir.Generation, Agent: r.id.Name, Machine: r.machine, Missing: absent}
	mayInherit := absent && request.Transfers && record.PerAgent != nil
	switch transferred := known != nil && known.Transfer != nil; {
	case transferred && !absent:
		err = r.forgetNames(ctx, record, known.EarlierNames())
	case transferred && request.Transfers:
		response.Transfer = known.Transfer
	case transferred: // the directory may still return under an earlier name
		opened.Transfer = known.Transfer
	case mayInherit && d.PerAgent(unit):
		if err = r.requireReport(ctx, &e); err == nil {
			response.Transfer, err = r.inherit(ctx, d, unit, record)
		}
	}
	nothingToRecord := response.Transfer != nil || (absent && known == nil)
	if err != nil || nothingToRecord {
		return response, err
	}
	record.Put(opened)
	return agentapi.DataResponse{Missing: absent}, r.writeData(ctx, record)
}

// outrank has the effect of the lost cancellation of a move: it raises the generation of the source above that of the target. Otherwise a
// later restore would adopt the target's copy, although the unit has continued on the source. It always returns an error.
func (r *dataReporter) outrank(ctx context.Context, record *dataRecord, source, target int64) error {
	record.Take(&record.DataRecord, source, target+1)
	record.GivenUp = target
	return cmp.Or(r.writeData(ctx, record), r.tooEarly(r.id, "the unit's data gets a new ID after an interrupted move"))
}

// forgetNames drops the earlier names of a directory, which a member with a stale cache may have taken from a report.
func (r *dataReporter) forgetNames(ctx context.Context, own *dataRecord, names []agentapi.DataDirectory) (err error) {
	for _, dir := range names {
		record := own
		if dir.Owner != own.Owner {
			if record, err = r.readData(ctx, dir.Owner); err != nil {
				return err
			}
		}
		record.Drop(func(c agentapi.DataCopy) bool { return c.Generation == dir.Generation && c.Stray })
		if err := r.writeData(ctx, record); err != nil {
			return err
		}
	}
	return nil
}

// newNames returns the directories that this machine has yet to rename, by their earlier names.
func (r *dataReporter) newNames(index string) map[agentapi.DataDirectory]agentapi.DataDirectory {
	names := map[agentapi.DataDirectory]agentapi.DataDirectory{}
	for _, lease := range r.indexedData(index, r.id.Name) {
		record := agentapi.DataRecordOf(lease)
		for _, c := range record.Copies {
			for _, earlier := range c.EarlierNames() {
				names[earlier] = agentapi.DataDirectory{Owner: record.Owner, Generation: c.Generation}
			}
		}
	}
	return names
}

// userOf returns the unit that is bound to this machine with a directory.
func (r *dataReporter) userOf(ctx context.Context, dir agentapi.DataDirectory) (kind.Instance, *Keeper, error) {
	denial := apierrors.NewForbidden(r.Kind.GroupResource(), r.id.Name, errors.New("no unit with that data is bound to it"))
	d := r.keepers[dir.Owner.Resource]
	if d == nil || !dir.Valid() {
		return nil, nil, denial
	}
	unit, err := client.For(r.Client, kind.Untyped(d.Units)).Get(ctx, dir.Owner.Namespace, dir.Owner.Name)
	if apierrors.IsNotFound(err) {
		return nil, nil, denial
	} else if err != nil {
		return nil, nil, err
	}
	s := d.Status(unit)
	sameData := s.Data() != nil && s.Data().Generation == dir.Generation && d.dataOwner(unit) == dir.Owner
	if !unitstatus.Holds(s) || s.Agent != r.id.Name || !sameData {
		return nil, nil, denial
	}
	own, err := r.OwnsBinding(ctx, r.id, s.Fence)
	if err == nil && !own {
		err = denial
	}
	return unit, d, err
}

// found records the directories that a machine has. A report makes one current only after a restore, which may have lost its record.
func (r *dataReporter) found(ctx context.Context, request *agentapi.DataRequest) error {
	e, err := r.readDataEpoch(ctx)
	if err != nil {
		return err
	}
	awaited := !e.Settled || slices.Contains(e.Unheard, r.id.Name)
	room := agentapi.MaxReportedData - len(r.indexedData(r.dataByAgent(), r.id.Name))
	renamed := r.newNames(r.dataByAgent())
	for _, dir := range request.Found {
		if dir = cmp.Or(renamed[dir], dir); !r.mayExist(dir) {
			continue
		}
		record, err := r.readData(ctx, dir.Owner, client.Cached()) // a write would conflict, and the agent repeats the report
		if err != nil {
			return err
		}
		current := record.Current()
		displacesLater := current != nil && !e.precedes(current.Generation) && dir.Generation > current.Generation
		adopts := awaited && e.precedes(dir.Generation) && !displacesLater
		isTarget := record.Moving() != nil && record.Move.To == dir.Generation
		if isTarget && !adopts { // the end of the move records it
			continue
		}
		if current != nil && current.MovedTo == dir.Generation && e.precedes(dir.Generation) { // its unit has waited for this report
			adopts = true
		}
		if known := record.Find(dir.Generation); known != nil {
			if err = r.confirm(ctx, known); known == current && known.On(r.id.Name, r.machine) {
				known.MovedTo = 0
			}
		} else if room > 0 || mayExceedLimit(adopts, dir.Owner, room) {
			room--
			record.Put(agentapi.DataCopy{Generation: dir.Generation, Agent: r.id.Name, Machine: r.machine, Stray: !adopts})
		}
		record.followSurrender()
		if err == nil {
			err = r.writeData(ctx, record)
		}
		if err != nil {
			return err
		}
	}
	if !request.Complete || !awaited {
		return nil
	}
	if err := r.markUnreported(ctx, &e, request.Names); err != nil {
		return err
	}
	return r.noteDataReport(ctx, r.id.Name)
}

// mayExceedLimit reports whether a directory is recorded although the machine has reached its limit.
func mayExceedLimit(adopts bool, owner agentapi.DataOwner, room int) bool {
	return adopts && owner.Member && room > -agentapi.MaxReportedData
}

// mayExist reports whether a directory in a report can be one of this pool.
func (r *dataReporter) mayExist(dir agentapi.DataDirectory) bool {
	limit := r.Store.Position().Revision
	if r.RestoredCluster() != 0 { // see dataEpoch.precedes
		limit = maxGeneration
	}
	return dir.Valid() && r.keepers[dir.Owner.Resource] != nil && dir.Generation <= limit
}

// surrendered records the outcome of a move, which a restore may have lost: that its source must not be used, and has yet to be removed.
func (r *dataReporter) surrendered(ctx context.Context, dirs []agentapi.SurrenderedData) error {
	room := agentapi.MaxReportedData - len(r.indexedData(r.dataByAgent(), r.id.Name))
	renamed := r.newNames(r.dataByAgent())
	for _, reported := range dirs {
		dir := cmp.Or(renamed[reported.DataDirectory], reported.DataDirectory)
		if !r.mayExist(dir) {
			continue
		}
		record, err := r.readData(ctx, dir.Owner, client.Cached()) // a write would conflict, and the agent repeats the report
		if err != nil {
			return err
		}
		if record.Find(dir.Generation) == nil && room > 0 {
			room--
			record.Put(agentapi.DataCopy{Generation: dir.Generation, Agent: r.id.Name, Machine: r.machine, Stray: true})
		}
		c := record.Find(dir.Generation)
		if c == nil {
			continue
		}
		if err := r.confirm(ctx, c); err != nil {
			return err
		}
		if undone := reported.To < dir.Generation; !undone && c.On(r.id.Name, r.machine) {
			c.MovedTo = max(c.MovedTo, reported.To)
		}
		record.followSurrender()
		if err := r.writeData(ctx, record); err != nil {
			return err
		}
	}
	return nil
}

// confirm notes that this machine has a recorded directory. It follows a machine that has a new name, and a disk that was moved to the
// name's next machine, but takes nothing from another agent that is live.
func (r *dataReporter) confirm(ctx context.Context, c *agentapi.DataCopy) error {
	if c.Agent != r.id.Name {
		if c.Machine != r.machine {
			c.SeenOn = cmp.Or(c.SeenOn, r.id.Name)
			return nil
		}
		before, err := r.Leases().Get(ctx, agentapi.LeaseNamespace, r.LeaseName(c.Agent))
		if client.IgnoreNotFound(err) != nil || runsOn(before, r.machine) {
			return err
		}
	}
	c.Agent, c.Machine, c.Missing, c.Unreported = r.id.Name, r.machine, false, false
	return nil
}

// runsOn reports whether the agent that holds a Lease is running on a machine.
func runsOn(lease *coordinationv1.Lease, machine string) bool {
	return fleet.Live(lease) && !agentapi.Stopped(lease) && fleet.MachineOf(lease) == machine
}

// empty orders the removal of the empty directories that nothing owns, such as that of a unit which was deleted before it could open it.
// The agent does not remove them by itself, since it cannot know whether an interrupted request has recorded one.
func (r *dataReporter) empty(ctx context.Context, dirs []agentapi.DataDirectory) error {
	room := agentapi.MaxReportedData - len(r.indexedData(r.dataByAgent(), r.id.Name))
	renamed := sync.OnceValue(func() map[agentapi.DataDirectory]agentapi.DataDirectory { return r.newNames(r.dataByAgent()) })
	for _, dir := range dirs {
		d := r.keepers[dir.Owner.Resource]
		if d == nil || !dir.Valid() {
			continue
		}
		record, err := r.readData(ctx, dir.Owner)
		if err != nil {
			return err
		}
		switch c := record.Find(dir.Generation); {
		case c != nil && (!c.Stray || !c.On(r.id.Name, r.machine)), c == nil && room <= 0, renamed()[dir].Valid():
			continue
		case c == nil && dir.Generation <= record.GivenUp: // it has just been transferred, and the cache is behind
			continue
		}
		unit, err := d.unitOf(ctx, dir.Owner)
		if err != nil {
			return err
		}
		if unit != nil && d.mayOpen(unit, dir.Generation) && dir.Generation > record.GivenUp {
			continue
		}
		room--
		record.Put(agentapi.DataCopy{Generation: dir.Generation, Agent: r.id.Name, Machine: r.machine, Stray: true, Remove: true})
		if err := r.writeData(ctx, record); err != nil {
			return err
		}
	}
	return nil
}

// mayOpen reports whether a unit can still use the directory with a generation.
func (d *Keeper) mayOpen(unit kind.Instance, generation int64) bool {
	s := d.Status(unit)
	return s.Data() != nil && s.Data().Generation == generation && (s.Data().Created || unitstatus.Holds(s))
}

// orders returns the directories that this machine must remove. An order is never withdrawn, so the cache may be behind.
func (r *dataReporter) orders() (dirs []agentapi.DataDirectory) {
	for _, lease := range r.indexedData(r.removalsByAgent(), r.id.Name) {
		record := agentapi.DataRecordOf(lease)
		for _, c := range record.Copies {
			switch {
			case !c.Remove || !c.On(r.id.Name, r.machine):
			case len(c.EarlierNames()) > 0: // first, since the record forgets them with the directory
				dirs = append(dirs, c.EarlierNames()...)
			default:
				dirs = append(dirs, agentapi.DataDirectory{Owner: record.Owner, Generation: c.Generation})
			}
		}
		if len(dirs) >= agentapi.MaxDataBatch {
			return dirs[:agentapi.MaxDataBatch]
		}
	}
	return dirs
}

func (r *dataReporter) removed(ctx context.Context, dirs []agentapi.DataDirectory) error {
	renamed := r.newNames(r.removalsByAgent())
	for _, name := range dirs {
		dir := cmp.Or(renamed[name], name)
		record, err := r.readData(ctx, dir.Owner)
		if err != nil {
			return err
		}
		switch c := record.Find(dir.Generation); {
		case c == nil || !c.Remove || !c.On(r.id.Name, r.machine):
		case name == dir:
			record.Drop(func(c agentapi.DataCopy) bool { return c.Generation == dir.Generation })
		case c.Transfer != nil:
			c.Transfer.From = slices.DeleteFunc(c.Transfer.From, func(earlier agentapi.DataDirectory) bool { return earlier == name })
		}
		if err := r.writeData(ctx, record); err != nil {
			return err
		}
	}
	return nil
}
