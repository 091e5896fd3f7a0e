package lastingdata

import (
	"cmp"
	"context"
	"encoding/json"
	"path"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/store"
)

// Restore is a cluster's knowledge of its latest restore at one moment.
type Restore struct{ epoch dataEpoch }

// ReadRestore reads nothing in a cluster that was never restored.
func (p *Records) ReadRestore(ctx context.Context) (*Restore, error) {
	e, err := p.readDataEpoch(ctx)
	return &Restore{e}, err
}

// Cluster returns 0 if there was no restore.
func (r *Restore) Cluster() uint64 { return r.epoch.Cluster }

// Follows reports whether a revision, such as a fence, may be from before the restore.
func (r *Restore) Follows(revision int64) bool { return r.epoch.precedes(revision) }

// Settled reports whether agents have been heard for a whole timeout.
func (r *Restore) Settled() bool { return r.epoch.Settled }

// WhyUnsettled describes the wait until the restore is settled.
func (r *Restore) WhyUnsettled(timeout time.Duration) string { return r.epoch.awaitingTimeout(timeout) }

// Awaits reports whether an agent may have yet to learn of the restore.
func (r *Restore) Awaits(agentName string) bool {
	return !r.epoch.Settled || slices.Contains(r.epoch.Unheard, agentName)
}

// Unheard returns the agents in the backup that have yet to report. It is empty until the restore is settled.
func (r *Restore) Unheard() []string { return r.epoch.Unheard }

// FollowsTime reports whether a time is from before the restore.
func (r *Restore) FollowsTime(at time.Time) bool {
	return r.epoch.Cluster != 0 && (r.epoch.At.IsZero() || at.Before(r.epoch.At))
}

// InBackup reports whether an object was created before the restore. Unlike Follows, it is exact while the restore has yet to be noticed.
func (d *Keeper) InBackup(ctx context.Context, r *Restore, k *kind.Kind, obj kind.Instance) (bool, error) {
	kv, found, err := d.Store.Get(ctx, []byte(path.Join("/registry", k.Group, k.Plural, obj.GetNamespace(), obj.GetName())))
	withinJump := cmp.Or(r.epoch.Revision, r.epoch.newest) - store.RestoreBump/2
	return found && kv.CreateRevision < withinJump, err
}

// HoldsBack returns why a bound unit may not use its data yet, or "".
func (d *Keeper) HoldsBack(ctx context.Context, r *Restore, unit kind.Instance) (string, error) {
	data := d.Status(unit).Data()
	if data == nil {
		return "", nil
	}
	if why := d.holdsBack(&r.epoch, unit, data.Created); why != "" {
		return why, nil
	}
	record, err := d.records.readData(ctx, d.dataOwner(unit))
	if err != nil {
		return "", err
	}
	return record.supersedes(data), nil
}

// holdsBack returns why a unit must not start with the directory in its status yet, or "". known means that its record has the directory.
func (d *Keeper) holdsBack(e *dataEpoch, unit kind.Instance, known bool) string {
	switch {
	case !e.precedes(d.Status(unit).Data().Generation):
		return ""
	case !e.Settled:
		return e.awaitingTimeout(d.Timeout)
	case len(e.Unheard) > 0 && d.mayBeOutdated(e, unit, known):
		return awaitingAgents(e.Unheard)
	}
	return ""
}

// mayBeOutdated reports whether an agent that has not reported since the restore could have later data of a unit.
func (d *Keeper) mayBeOutdated(e *dataEpoch, unit kind.Instance, known bool) bool {
	return (!known || d.dataMayHaveMoved(unit)) && !d.wasInUse(e, unit)
}

// dataInUse has the directories on which a machine ran units when it learned of a restore. They wait for no silent agent. One of them is
// outdated only if its machine was cut off when it was given up, and then holding back a restart protects nothing: the run is using it.
type dataInUse struct {
	Cluster     uint64   `json:"cluster"`
	Directories []string `json:"directories"`
}

func (p *Records) inUseKey(agentName string) []byte {
	return []byte(fleet.KeyPrefix + "data-in-use/" + p.Resource + "/" + agentName)
}

// NoteInUse records the first report of an agent's dataInUse.
func (p *Records) NoteInUse(ctx context.Context, r *Restore, agentName string, directories []string) error {
	e := &r.epoch
	allHeard := e.Settled && len(e.Unheard) == 0
	if len(directories) == 0 || allHeard || len(p.inUse(e, agentName)) > 0 {
		return nil
	}
	value, _ := json.Marshal(dataInUse{e.Cluster, directories}) // cannot fail
	return p.Put(ctx, store.PutRequest{Key: p.inUseKey(agentName), Value: value})
}

// inUse may be behind, which only delays a start.
func (p *Records) inUse(e *dataEpoch, agentName string) []string {
	view, err := p.Store.SerializableView()
	if err != nil {
		return nil
	}
	var used dataInUse
	if kv, _ := view.Get(p.inUseKey(agentName)); json.Unmarshal(kv.Value, &used) != nil || used.Cluster != e.Cluster {
		return nil
	}
	return used.Directories
}

func (d *Keeper) wasInUse(e *dataEpoch, unit kind.Instance) bool {
	data := d.Status(unit).Data()
	dir := agentapi.DataDirectory{Owner: d.dataOwner(unit), Generation: data.Generation}
	return slices.Contains(d.records.inUse(e, data.Agent), dir.Name())
}

// markUnreported marks the directories that the backup has on this machine, and that are not among its names.
func (r *dataReporter) markUnreported(ctx context.Context, e *dataEpoch, names []string) error {
	if names == nil {
		return nil
	}
	slices.Sort(names)
	exists := func(dir agentapi.DataDirectory) bool {
		_, found := slices.BinarySearch(names, dir.Name())
		return found
	}
	for _, lease := range r.indexedData(r.dataByAgent(), r.id.Name) { // a stale write conflicts, and the agent repeats the report
		record := &dataRecord{*agentapi.DataRecordOf(lease), lease}
		for i, c := range record.Copies {
			found := exists(agentapi.DataDirectory{Owner: record.Owner, Generation: c.Generation}) || slices.ContainsFunc(c.EarlierNames(), exists)
			if !found && c.On(r.id.Name, r.machine) && e.precedes(c.Generation) {
				record.Copies[i].Unreported = true
			}
		}
		if err := r.writeData(ctx, record); err != nil {
			return err
		}
	}
	return nil
}

// dropUnreported drops the directories that only a backup has. An owner keeps its current one, or it would start empty.
func (r *dataRecord) dropUnreported(owned bool) {
	r.Drop(func(c agentapi.DataCopy) bool {
		return c.Unreported && !c.Remove && (!owned || c.Stray || c.Generation <= r.GivenUp)
	})
}
