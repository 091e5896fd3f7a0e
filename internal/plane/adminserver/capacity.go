package adminserver

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/scheduler"
)

// capacityQuery selects machines. Members of different releases exchange it.
type capacityQuery struct {
	Resource string   `json:"resource"`
	Names    []string `json:"names,omitempty"`
	Total    bool     `json:"total,omitempty"`
}

// serveCapacity reports what is requested of the machines that the user may read. Other kinds of objects have no capacity.
func (u *Units) serveCapacity(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx, values := r.Context(), r.URL.Query()
	q := capacityQuery{Resource: values.Get("resource"), Names: values["name"], Total: values.Has("total")}
	if len(q.Names) > maxNamedChecks {
		return nil, fmt.Errorf("%w: the request names %d machines: want at most %d", clusterpki.ErrInvalid, len(q.Names), maxNamedChecks)
	}
	k, s := u.Machines(q.Resource)
	if s == nil {
		return adminapi.Capacity{}, nil
	}
	if !u.allows(ctx, attributes(user, "list", k, "", "")) {
		q.Total = false
		q.Names = slices.DeleteFunc(q.Names, func(name string) bool { return !u.allows(ctx, attributes(user, "get", k, "", name)) })
	}
	return u.askCapacity(ctx, q)
}

func (u *Units) capacity(ctx context.Context, q capacityQuery) (adminapi.Capacity, error) {
	capacity := adminapi.Capacity{Machines: map[string][]adminapi.Share{}}
	_, s := u.Machines(q.Resource)
	if s == nil {
		return capacity, nil
	}
	if err := s.Ready(ctx); err != nil {
		return capacity, err
	}
	snapshot := s.Snapshot()
	for _, name := range q.Names {
		if target, ok := snapshot.Target(name); ok {
			capacity.Machines[name] = sharesOf(target)
		}
	}
	if q.Total {
		isClosed := func(t *scheduler.Target) bool { return !fleet.Open(t.Object) || t.Node.Spec.Unschedulable }
		capacity.Total = sharesOf(slices.DeleteFunc(slices.Clone(snapshot.Targets), isClosed)...)
	}
	return capacity, nil
}

// sharesOf adds up each resource that some of the targets offer.
func sharesOf(targets ...*scheduler.Target) (all []adminapi.Share) {
	offered, requested := amounts{}, amounts{}
	for _, t := range targets {
		offered.add(t.Allocatable)
		requested.add(t.Requested)
	}
	for _, name := range slices.Sorted(maps.Keys(offered)) {
		if offered[name] > 0 {
			all = append(all, adminapi.Share{Name: name, Requested: requested[name], Offered: offered[name]})
		}
	}
	return all
}

// shortages returns the resources that are insufficient on a target for a unit.
func shortages(requests scheduler.Resources, t *scheduler.Target) (all []adminapi.Shortage) {
	wanted, offered, requested, free := amounts{}, amounts{}, amounts{}, amounts{}
	wanted.add(requests)
	offered.add(t.Allocatable)
	requested.add(t.Requested)
	free.add(t.Free())
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if wanted[name] > max(0, free[name]) {
			share := adminapi.Share{Name: name, Requested: requested[name], Offered: offered[name]}
			all = append(all, adminapi.Shortage{Share: share, Wanted: wanted[name]})
		}
	}
	return all
}

// amounts are resources by name, with CPU in cores.
type amounts map[string]float64

func (a amounts) add(r scheduler.Resources) {
	a["cpu"] += float64(r.MilliCPU) / 1000
	a["memory"] += float64(r.Memory)
	a["ephemeral-storage"] += float64(r.EphemeralStorage)
	for name, n := range r.Others {
		a[string(name)] += float64(n)
	}
}
