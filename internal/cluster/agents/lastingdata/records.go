package lastingdata

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"
	"sync/atomic"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
)

// maxCopies limits the directories in one record. An agent reports one that was dropped again.
const maxCopies = 32

// Records are those of one pool.
type Records struct {
	*fleet.Pool
	keepers map[string]*Keeper                                         // by the resource of their units
	cache   atomic.Pointer[controller.Informer[*coordinationv1.Lease]] // see Index
}

// NewRecords returns the records of a pool.
func NewRecords(p *fleet.Pool) *Records { return &Records{Pool: p, keepers: map[string]*Keeper{}} }

// HasRemovals reports whether an agent is to remove directories.
func (p *Records) HasRemovals(agentName string) bool {
	return len(p.indexedData(p.removalsByAgent(), agentName)) > 0
}

// dataRecord is an agentapi.DataRecord that can be changed and written back.
type dataRecord struct {
	agentapi.DataRecord
	lease *coordinationv1.Lease // as it was read, or nil
}

// readData returns the record of an owner, which is empty if there is none.
func (p *Records) readData(ctx context.Context, owner agentapi.DataOwner, opts ...client.Option) (*dataRecord, error) {
	lease, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, owner.Lease(), opts...)
	if err != nil {
		return &dataRecord{DataRecord: agentapi.DataRecord{Owner: owner}}, client.IgnoreNotFound(err)
	}
	stored := agentapi.DataRecordOf(lease)
	if stored == nil {
		return nil, errors.New("the Lease " + lease.Name + " has no valid record of lasting data: repair or delete it")
	}
	return &dataRecord{*stored, lease}, nil
}

// writeData stores a record that has changed. It fails if another write came between.
func (p *Records) writeData(ctx context.Context, r *dataRecord) (err error) {
	var written *coordinationv1.Lease
	switch {
	case r.lease == nil && len(r.Copies) == 0, reflect.DeepEqual(agentapi.DataRecordOf(r.lease), &r.DataRecord):
		return nil
	case r.lease == nil:
		written, err = p.Leases().Create(ctx, r.InLease(nil))
	default:
		written, err = p.Leases().Update(ctx, r.InLease(r.lease))
	}
	if err == nil {
		r.lease = written
	}
	return err
}

// put adds or replaces a directory. One that becomes current makes all earlier ones outdated.
func (r *dataRecord) put(added agentapi.DataCopy) {
	if current := r.Current(); current != nil && !added.Stray && added.Generation > current.Generation {
		r.GivenUp, r.LostFor = current.Generation, 0
	}
	r.drop(func(c agentapi.DataCopy) bool { return c.Generation == added.Generation })
	r.Copies = append(r.Copies, added)
	slices.SortFunc(r.Copies, func(a, b agentapi.DataCopy) int { return cmp.Compare(a.Generation, b.Generation) })
	if len(r.Copies) > maxCopies {
		at := slices.IndexFunc(r.Copies, func(c agentapi.DataCopy) bool { return c.Stray || c.Generation <= r.GivenUp })
		r.Copies = slices.Delete(r.Copies, max(at, 0), max(at, 0)+1)
	}
}

func (r *dataRecord) drop(match func(agentapi.DataCopy) bool) {
	if r.Copies = slices.DeleteFunc(r.Copies, match); len(r.Copies) == 0 {
		r.Copies = nil
	}
}

// recover adds the directory in a unit's status if the record has lost it, as when an administrator has deleted the Lease.
func (r *dataRecord) recover(data *agent.DataStatus) {
	if data == nil || !data.Created || data.Generation <= r.GivenUp {
		return
	}
	if c := r.Find(data.Generation); r.Current() == nil && (c == nil || c.Stray && !c.Remove) {
		r.put(agentapi.DataCopy{Generation: data.Generation, Agent: data.Agent})
	}
}

// supersedes returns why a bound unit must stop using its directory, or "".
func (r *dataRecord) supersedes(data *agent.DataStatus) string {
	switch current := r.Current(); {
	case current != nil && current.Generation > data.Generation:
		return "the unit has later data on " + current.Agent
	case current != nil && current.Generation == data.Generation && current.Agent != data.Agent:
		return "the machine that has the unit's data is now " + current.Agent
	case data.Generation <= r.GivenUp:
		return "the unit's data on " + data.Agent + " was given up"
	}
	return ""
}

// The indexes of a pool's records are by the names of agents, and by the key of the owner's unit.
func (p *Records) dataByAgent() string     { return "data." + p.Resource }
func (p *Records) removalsByAgent() string { return "removals." + p.Resource }
func (d *Keeper) dataByUnit() string       { return "owners." + d.Units.String() }

// Index adds the indexes of the pool's records.
func (p *Records) Index(leases *controller.Informer[*coordinationv1.Lease]) error {
	agentsOf := func(onlyRemovals bool) func(*coordinationv1.Lease) []string {
		return func(l *coordinationv1.Lease) (names []string) {
			record := agentapi.DataRecordOf(l)
			if record == nil || p.keepers[record.Owner.Resource] == nil {
				return nil
			}
			for _, c := range record.Copies {
				if (c.Remove || !onlyRemovals) && !slices.Contains(names, c.Agent) {
					names = append(names, c.Agent)
				}
			}
			return names
		}
	}
	defer p.cache.Store(leases)
	return errors.Join(leases.AddIndex(p.dataByAgent(), agentsOf(false)), leases.AddIndex(p.removalsByAgent(), agentsOf(true)))
}

// indexedData returns records from this member's cache, which may be behind.
func (p *Records) indexedData(index, agentName string) []*coordinationv1.Lease {
	if leases := p.cache.Load(); leases != nil {
		return leases.ByIndex(index, agentName)
	}
	return nil
}
