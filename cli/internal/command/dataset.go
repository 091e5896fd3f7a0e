package command

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

// setData is the data under the name of an ordered or perAgent set, for "data adopt" and "data give-up".
type setData struct {
	*remote
	declared agent.Units[kind.Instance]
	set      *anySet
	name     string // for messages

	own     []dataDirectory // that the set has now
	earlier []dataDirectory // that other owners have left, the latest first
}

// readSetData waits until the units of an earlier set with the name have gone, since their directories are not free before.
func (r *remote) readSetData(ctx context.Context, k *kind.Kind, name string) (*setData, error) {
	kinds := r.declaredKinds()
	d := &setData{remote: r, declared: kinds[slices.IndexFunc(kinds, func(u agent.Units[kind.Instance]) bool { return u.Sets == k })]}
	obj, err := client.For(r.client, kind.Untyped(k)).Get(ctx, r.namespaceOf(k), name)
	if err != nil {
		return nil, err
	}
	if d.set, err = asAnySet(obj); err != nil {
		return nil, err
	}
	if d.name = describe(k, obj); !d.set.Spec.Ordered && !d.set.Spec.PerAgent {
		return nil, fmt.Errorf("%s is neither ordered nor perAgent, so its data belongs to its units: name one of those", d.name)
	}
	if err := r.await(ctx, func() (string, error) { return d.read(ctx) }); err != nil {
		return nil, err
	}
	if len(d.earlier) == 0 {
		return nil, fmt.Errorf(`no earlier owner has left data with the name of %s: see "data list"`, d.name)
	}
	return d, nil
}

func (d *setData) read(ctx context.Context) (pending string, _ error) {
	dirs, err := d.dataDirectories(ctx)
	d.own, d.earlier = nil, nil
	for _, dir := range dirs {
		record := agentapi.DataRecordOf(dir.lease)
		hasName := record.SetName() == d.set.Name || d.isMemberName(dir.Owner.Name)
		inScope := dir.Owner.Resource == d.declared.Kind.Kind().String() && dir.Owner.Namespace == d.set.Namespace
		belongsToUnit := dir.standalone || dir.doomed
		switch {
		case !hasName || !inScope || belongsToUnit:
		case dir.State == agentapi.DataUnowned:
			if record.Intact(*record.Find(dir.generation)) {
				d.earlier = append(d.earlier, dir)
			}
		case dir.State == agentapi.DataGivenUp || dir.State == agentapi.DataRemoving:
		case record.Set().UID == d.set.UID:
			d.own = append(d.own, dir)
		case record.SetName() == d.set.Name:
			pending = dir.describeOwner() + " of the earlier set to stop"
		}
	}
	slices.SortStableFunc(d.earlier, func(a, b dataDirectory) int { return cmp.Compare(b.generation, a.generation) })
	return pending, err
}

func (d *setData) isMemberName(name string) bool {
	index, found := strings.CutPrefix(name, d.set.Name+"-")
	return d.set.Spec.Ordered && found && index != "" && strings.Trim(index, "0123456789") == ""
}

// hasIndex reports whether a directory is that of a certain member. The generated name of a replica can end with digits too.
func (d *setData) hasIndex(dir dataDirectory) bool {
	record := agentapi.DataRecordOf(dir.lease)
	return d.isMemberName(dir.Owner.Name) && record.PerAgent == nil && record.ReplicaOf == nil
}

// heirs returns the name of the unit that gets each directory, by its ID. Only units without data get one, and each the latest of its own.
func (d *setData) heirs(ctx context.Context) (map[string]string, error) {
	if d.set.Spec.PerAgent {
		return d.heirsOnAgents(ctx)
	}
	heirs, served := map[string]string{}, map[string]bool{}
	for _, dir := range d.own {
		served[dir.Owner.Name] = true
	}
	for _, dir := range d.earlier {
		if d.hasIndex(dir) && !served[dir.Owner.Name] {
			heirs[dir.ID], served[dir.Owner.Name] = dir.Owner.Name, true
		}
	}

	// The directories of a set that was not ordered go to the remaining members, the oldest first.
	index := 0
	for _, dir := range slices.Backward(d.earlier) {
		for !d.hasIndex(dir) && heirs[dir.ID] == "" {
			if name := fmt.Sprint(d.set.Name, "-", index); !served[name] {
				heirs[dir.ID] = name
			}
			index++
		}
	}
	return heirs, nil
}

// heirsOnAgents is heirs for a perAgent set. It waits until a set that was just created has its units.
func (d *setData) heirsOnAgents(ctx context.Context) (heirs map[string]string, _ error) {
	inSet := client.Labels(labels.SelectorFromSet(labels.Set{agent.SetLabel: d.set.Name}))
	err := d.await(ctx, func() (pending string, _ error) {
		obj, err := client.For(d.client, kind.Untyped(d.declared.Sets)).Get(ctx, d.set.Namespace, d.set.Name)
		if err != nil {
			return "", err
		}
		if set, err := asAnySet(obj); err != nil || set.Status.ObservedGeneration < set.Generation {
			return d.name + " to create its units", err
		}
		units, err := d.listUnits(ctx, d.declared, client.InNamespace(d.set.Namespace), inSet)
		heirs = map[string]string{}
		for _, u := range units {
			site := u.object.GetAnnotations()[agentapi.AgentAnnotation]
			latest := slices.IndexFunc(d.earlier, func(dir dataDirectory) bool { return dir.Agent == site })
			isCandidate := latest >= 0 && metav1.IsControlledBy(u.object, obj) && u.object.GetDeletionTimestamp() == nil
			switch data := u.status.Data(); {
			case !isCandidate || u.status.Ended():
			case data == nil && u.needs().Data.Keep:
				pending = u.describe() + " to look for its data"
			case data != nil && data.Reason == agentapi.DataUndecided:
				heirs[d.earlier[latest].ID] = u.object.GetName()
			}
		}
		return pending, err
	})
	return heirs, err
}

// adopt gives the directories away one by one. A unit waits until it has its own, so an interrupted command can be repeated.
func (d *setData) adopt(ctx context.Context, pools []datacopy.Pool) error {
	heirs, err := d.heirs(ctx)
	if err != nil {
		return err
	}
	var ids, gifts []string
	for _, dir := range slices.Backward(d.earlier) {
		gone, err := d.machineIsGone(ctx, dir)
		switch {
		case err != nil:
			return err
		case gone:
			d.note("skipping %s of %s: the machine that was %s has no agent", dir.ID, dir.describeOwner(), dir.Agent)
		case heirs[dir.ID] == "":
			d.note("skipping %s of %s: no unit waits for it, or there is a later one", dir.ID, dir.describeOwner())
		default:
			ids = append(ids, dir.ID)
			gifts = append(gifts, printable(fmt.Sprintf("%s on %s to %s", dir.ID, dir.Agent, heirs[dir.ID])))
		}
	}
	if len(ids) == 0 {
		return fmt.Errorf(`no unit of %s can get one of these directories: to replace the data that a unit has, run "data adopt ID"`, d.name)
	}
	if err := d.confirm(ctx, "This gives "+strings.Join(gifts, ", ")+"."); err != nil {
		return err
	}

	for _, id := range ids {
		d.renewTimeout()
		if err := d.runAdoption(ctx, datacopy.Adoption{Pools: pools, IDs: []string{id}, To: heirs[id]}); err != nil {
			return err
		}
	}
	return nil
}

// giveUp marks the earlier directories, so the decision also holds for units that the set has yet to create. It spares the set's own.
func (d *setData) giveUp(ctx context.Context) error {
	var names []string
	for _, dir := range d.earlier {
		names = append(names, dir.describeOwner()+" on "+dir.Agent)
	}
	consequence := fmt.Sprintf("The units of %s that have no data will start empty, without that of %s.", d.name, abbreviate(names))
	if err := d.confirm(ctx, consequence); err != nil {
		return err
	}

	leases := client.For(d.client, kind.Lease)
	for _, dir := range d.earlier {
		d.renewTimeout()
		err := retryIfStale(func() error {
			lease, err := leases.Get(ctx, dir.lease.Namespace, dir.lease.Name)
			if record := agentapi.DataRecordOf(lease); record != nil && record.GiveUpUnowned(dir.generation, d.set.UID) {
				_, err = leases.Update(ctx, record.InLease(lease))
			}
			return client.IgnoreNotFound(err)
		})
		if err != nil {
			return err
		}
	}
	return d.done("gave up the earlier data of %s, which stays on its machines", d.name)
}
