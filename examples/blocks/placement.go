package main

import (
	"context"
	"log"
	"strings"

	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/reconcile/storeloop"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/concurrency"
)

// fewestTasks is a scheduler plugin that spreads tasks over the members.
type fewestTasks struct{}

func (fewestTasks) Name() string { return "FewestTasks" }

func (fewestTasks) Score(_ *scheduler.Cycle, t *scheduler.Target) int64 {
	return scheduler.MaxScore / int64(1+len(t.Units))
}

func unit(name string) scheduler.UnitSpec {
	return scheduler.UnitSpec{Name: name, Resources: map[string]int64{"slots": 1}}
}

// place runs on the leader. It gives a task a member, or deletes the placement of a task that was removed.
func (m *member) place(ctx context.Context, req reconcile.Request[string]) (reconcile.Result, error) {
	all, err := m.list(ctx, "/") // one snapshot, in which members sort before placements
	if err != nil {
		return reconcile.Result{}, err
	}
	plan, err := scheduler.NewPlan(append(plugins.Default(), fewestTasks{}), scheduler.PlanConfig{})
	if err != nil {
		return reconcile.Result{}, err
	}
	leases, placed, wanted := map[string]int64{}, map[string][]byte{}, map[string]bool{}
	for _, kv := range all {
		switch parts := strings.Split(string(kv.Key), "/"); parts[1] {
		case "members":
			leases[parts[2]] = kv.Lease
			err = plan.SetTarget(scheduler.TargetSpec{Name: parts[2], Resources: map[string]int64{"slots": 4}})
		case "placed":
			placed[parts[3]] = kv.Key
			err = plan.Assign(unit(parts[3]), parts[2])
		case "tasks":
			wanted[parts[2]] = true
		}
		if err != nil {
			return reconcile.Result{}, err
		}
	}

	var op store.Op
	switch key := placed[req.Key]; {
	case !wanted[req.Key] && key != nil:
		op.Delete = &store.DeleteRequest{Key: key}
	case wanted[req.Key] && key == nil:
		placement, err := plan.Place(unit(req.Key))
		if err != nil {
			return reconcile.Result{}, err // retried until a member has a free slot
		}
		log.Printf("leader %s places %s on %s", m.name, req.Key, placement.Target)
		op.Put = &store.PutRequest{Key: []byte("/placed/" + placement.Target + "/" + req.Key), Lease: leases[placement.Target]}
	default:
		return reconcile.Result{}, nil
	}
	fence, err := storeloop.Fence(ctx)
	if err != nil {
		return reconcile.Result{}, err
	}
	result, err := m.store.Txn(ctx, store.Txn{Compares: []store.Compare{fence}, Then: []store.Op{op}})
	if err == nil && !result.Succeeded {
		err = concurrency.ErrNotOwner
	}
	return reconcile.Result{}, err
}
