package lastingdata

import (
	"context"
	"errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// Listed is a directory with its state.
type Listed struct {
	agentapi.DataCopy
	Owner   agentapi.DataOwner
	State   string
	HasUnit bool
}

// List returns the visible directories on an agent, or on all if agentName is empty. It reads this member's caches, which may be behind.
func (p *Records) List(ctx context.Context, agentName string, visible func(units *kind.Kind, namespace string) bool) ([]Listed, error) {
	cache := p.cache.Load()
	if cache == nil || !rungroup.IsClosed(cache.Synced()) {
		return nil, errors.New("this member has not read the records of lasting data yet")
	}
	leases := cache.ByIndex(p.dataByAgent(), agentName)
	if agentName == "" {
		leases = cache.List()
	}
	var all []Listed
	for _, lease := range leases {
		record := agentapi.DataRecordOf(lease)
		if record == nil {
			continue
		}
		keeper := p.keepers[record.Owner.Resource]
		if keeper == nil || !visible(keeper.Units, record.Owner.Namespace) {
			continue
		}
		holders, err := keeper.cachedHolders(ctx, record)
		if err != nil {
			return nil, err
		}
		for _, c := range record.Copies {
			if agentName == "" || c.Agent == agentName {
				all = append(all, Listed{DataCopy: c, Owner: record.Owner, State: record.StateOf(c, holders), HasUnit: holders.HasUnit})
			}
		}
	}
	return all, nil
}

func (d *Keeper) cachedHolders(ctx context.Context, record *agentapi.DataRecord) (h agentapi.DataHolders, _ error) {
	owner, want := record.Owner, record.Set()
	unit, err := client.For(d.Client, kind.Untyped(d.Units)).Get(ctx, owner.Namespace, owner.Name, client.Cached())
	if client.IgnoreNotFound(err) != nil {
		return h, err
	}
	h.HasUnit = err == nil && d.dataOwner(unit) == owner
	if d.Sets == nil || want.Name == "" {
		return h, nil
	}
	set, err := client.For(d.Client, kind.Untyped(d.Sets.Kind())).Get(ctx, owner.Namespace, want.Name, client.Cached())
	if err == nil && set.GetUID() == want.UID {
		h.HasSet, h.Replicas = true, unitset.Replicas(set)
	}
	return h, client.IgnoreNotFound(err)
}
