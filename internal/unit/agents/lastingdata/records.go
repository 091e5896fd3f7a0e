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
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// Records holds the data records of one pool.
type Records struct {
	*fleet.Pool
	keepers map[string]*Keeper                                         // by the resource of their units
	cache   atomic.Pointer[controller.Informer[*coordinationv1.Lease]] // see Index
	targets atomic.Pointer[MoveTargets]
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

// writeData stores a record that has changed. It fails if another write came first.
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

// writeRequest is writeData as a part of a transaction.
func (p *Records) writeRequest(r *dataRecord) *client.Request {
	if r.lease == nil {
		return p.Leases().CreateRequest(r.InLease(nil))
	}
	return p.Leases().UpdateRequest(r.InLease(r.lease))
}

// recover adds the directory in a unit's status if the record has lost it, as when an administrator has deleted the Lease.
func (r *dataRecord) recover(data *agent.DataStatus) {
	if data == nil || !data.Created || data.Generation <= r.GivenUp {
		return
	}
	c := r.Find(data.Generation)
	unrecorded := c == nil || (c.Stray && !c.Remove)
	if r.Current() == nil && unrecorded {
		r.Put(agentapi.DataCopy{Generation: data.Generation, Agent: data.Agent})
	}
}

// supersedes returns why a bound unit must stop using its directory, or "".
func (r *dataRecord) supersedes(data *agent.DataStatus) string {
	switch current := r.Current(); {
	case r.whyMoving() != "":
		return r.whyMoving()
	case current != nil && current.MovedTo != 0:
		return "the unit's data has moved from " + current.Agent
	case current != nil && current.Transfer != nil && current.Generation != data.Generation:
		return "the unit has adopted data on " + current.Agent
	case current != nil && current.Generation > data.Generation:
		return "the unit has later data on " + current.Agent
	case current != nil && current.Generation == data.Generation && current.Agent != data.Agent:
		return "the machine that has the unit's data is now " + current.Agent
	case data.Generation <= r.GivenUp:
		return "the unit's data on " + data.Agent + " was given up"
	}
	return ""
}

// The indexes of a pool's records are by the names of agents, by the key of the owner's unit, and by ownerKey.
func (p *Records) dataByAgent() string     { return "data." + p.Resource }
func (p *Records) removalsByAgent() string { return "removals." + p.Resource }
func (p *Records) dataByName() string      { return "names." + p.Resource }
func (d *Keeper) dataByUnit() string       { return "owners." + d.Units.String() }

// ownerKey identifies the set of a record, or else its unit, and any object that is re-created under that name.
func ownerKey(units, namespace, name string) string { return units + "/" + namespace + "/" + name }

func ownerKeys(l *coordinationv1.Lease) []string {
	r := agentapi.DataRecordOf(l)
	if r == nil {
		return nil
	}
	return []string{ownerKey(r.Owner.Resource, r.Owner.Namespace, cmp.Or(r.SetName(), r.Owner.Name))}
}

// recordsNamed returns the cached records whose set or unit has the name of an object.
func (d *Keeper) recordsNamed(obj kind.Instance) []*coordinationv1.Lease {
	return d.records.indexedData(d.records.dataByName(), ownerKey(d.Units.String(), obj.GetNamespace(), obj.GetName()))
}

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
	return errors.Join(leases.AddIndex(p.dataByAgent(), agentsOf(false)), leases.AddIndex(p.removalsByAgent(), agentsOf(true)),
		leases.AddIndex(p.dataByName(), ownerKeys))
}

// awaitCache waits until this member's cache has the records as of a revision.
func (p *Records) awaitCache(ctx context.Context, revision int64) error {
	ctx, cancel := context.WithTimeout(ctx, controller.ViewTimeout)
	defer cancel()
	return p.cache.Load().WaitRevision(ctx, revision)
}

// indexedData returns records from this member's cache, which may be behind.
func (p *Records) indexedData(index, key string) []*coordinationv1.Lease {
	if leases := p.cache.Load(); leases != nil {
		return leases.ByIndex(index, key)
	}
	return nil
}
