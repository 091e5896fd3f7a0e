package command

import (
	"context"
	"errors"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// dataLossDelay is how long the user has to interrupt a deletion that destroys lasting data.
const dataLossDelay = 10 * time.Second

// announceDataLoss lets the user at a terminal cancel a deletion that destroys lasting data. It waits instead of asking, because a script
// may have a terminal too, and would never answer.
func (d *deleter) announceDataLoss(ctx context.Context, queries []query) error {
	if terminalOf(d.cmd.ErrOrStderr()) < 0 || d.dryRun.enabled() || flagValue(d.cmd, "yes") == "true" {
		return nil
	}
	var names []string
	for _, declared := range d.declaredKinds() {
		for _, q := range queries {
			for _, unit := range d.unitsLosingData(ctx, declared, q) {
				names = append(names, describe(declared.Kind.Kind(), unit))
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	d.note("Warning: this permanently removes the lasting data of %s", abbreviate(slices.Compact(names)))
	d.note("Deleting in %s; press Ctrl-C to cancel, or pass --yes to skip this wait", dataLossDelay)
	if d.timer != nil && d.timer.Stop() {
		defer d.timer.Reset(d.timeout)
	}
	if !rungroup.Sleep(ctx, dataLossDelay) {
		return errors.New("canceled; nothing was deleted")
	}
	return nil
}

// unitsLosingData returns the units of one kind whose data is removed with the units, sets or namespaces that q selects.
func (d *deleter) unitsLosingData(ctx context.Context, declared agent.Units[kind.Instance], q query) (units []*object) {
	unitKind := declared.Kind.Kind()
	selects := func(k *kind.Kind) bool { return k != nil && k.GroupResource() == q.resource.GroupResource() }
	switch resource := (apiResource{Kind: unitKind}); {
	case selects(unitKind):
		units = d.readable(ctx, q)
	case selects(declared.Sets) && d.cascade != "orphan":
		for _, set := range d.readable(ctx, q) {
			labeled := d.readable(ctx, query{resource: resource, namespace: set.GetNamespace(), labels: agent.SetLabel + "=" + set.GetName()})
			decoded, err := asAnySet(set)
			outlives := err == nil && meta.IsStatusConditionTrue(decoded.Status.Conditions, agentapi.DataInReplicas)
			units = append(units, slices.DeleteFunc(labeled, func(unit *object) bool {
				return !metav1.IsControlledBy(unit, set) || (outlives && unit.GetLabels()[agent.ClaimLabel] == "")
			})...)
		}
	case selects(kind.Namespace.Kind()) && unitKind.Namespaced:
		for _, namespace := range d.readable(ctx, q) {
			units = append(units, d.readable(ctx, query{resource: resource, namespace: namespace.GetName()})...)
		}
	}
	return slices.DeleteFunc(units, func(unit *object) bool {
		return !unitstatus.LosesData(unit, new(unitStatusOf(unit)))
	})
}

// readable returns what a query selects, or nothing after an error: a user may delete objects without the permission to read them.
func (d *deleter) readable(ctx context.Context, q query) (objects []*object) {
	found, _ := d.fetch(ctx, q)
	for _, item := range found.Rows {
		objects = append(objects, item.Object)
	}
	return objects
}
