package command

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// declaredUnit is an object of a kind in Agents.Runs.
type declaredUnit struct {
	declared agent.Units[kind.Instance]
	object   kind.Instance
	status   *agent.UnitStatus // in object
}

// noteMissingSuccessors warns about the units of an agent that no other agent can take.
func (r *remote) noteMissingSuccessors(ctx context.Context, pool controlplane.Agents, agentName string, force bool) {
	if len(pool.Runs) == 0 {
		return
	}
	left, err := pool.WithoutSuccessor(ctx, r.client, agentName, force)
	if apierrors.IsForbidden(err) { // the drain needs fewer permissions, and reports other errors itself
		r.note("Warning: cannot tell whether other agents can take the work of %s: %v", agentName, err)
	}
	var names []string
	for _, declared := range pool.Runs {
		k := declared.Untyped().Kind.Kind()
		for _, unit := range left[k] {
			names = append(names, describe(k, unit))
		}
	}
	if len(names) > 0 {
		r.note("Warning: no other agent can take these now, so they would be without a successor: %s", abbreviate(names))
	}
}

// remainingUnits describes the units of Agents.Runs that hold up an agent's drain. With force, it also asks them to stop.
func (r *remote) remainingUnits(ctx context.Context, pool controlplane.Agents, agentName string, force bool) (left []string, _ error) {
	units, err := r.unfinishedUnits(ctx, pool, agentName)
	if err != nil {
		return nil, err
	}
	if len(units) == 0 {
		return r.pinnedUnits(ctx, pool, agentName, force)
	}
	// The other units may depend on those that run on each agent, such as a log shipper.
	othersLeft := slices.ContainsFunc(units, func(u declaredUnit) bool { return !u.perAgent() })
	for _, u := range units {
		mayStop := force && (!u.perAgent() || !othersLeft)
		if mayStop && (u.status.Phase == agent.Bound || u.status.Phase == agent.Running) {
			if err := r.requestStop(ctx, u); err != nil {
				return nil, err
			}
		}
		left = append(left, u.describe())
	}
	pinned, err := r.waitingFor(ctx, pool, agentName)
	for _, u := range pinned {
		same := func(bound declaredUnit) bool { return bound.object.GetUID() == u.object.GetUID() }
		if !slices.ContainsFunc(units, same) { // it may have left between the two lists
			left = append(left, u.describe())
		}
	}
	return left, err
}

// requestStop gives a unit the phase Stopping, unless it has changed since it was listed. It needs the permission get, since an update of
// the listed object would erase the status fields that this binary's Go type lacks.
func (r *remote) requestStop(ctx context.Context, u declaredUnit) error {
	statusOf, err := agentapi.LocateStatus[agent.UnitStatus](u.declared.Kind.Kind().GoType())
	if err != nil {
		return err
	}
	units := client.For(r.client, u.declared.Kind)
	_, err = units.MutateStatus(ctx, u.object.GetNamespace(), u.object.GetName(), func(now kind.Instance) error {
		if now.GetResourceVersion() == u.object.GetResourceVersion() {
			statusOf(now).Phase, u.status.Phase = agent.Stopping, agent.Stopping
		}
		return nil
	})
	return ignoreStale(err)
}

// waitingFor returns the waiting units that can run only on an agent.
func (r *remote) waitingFor(ctx context.Context, pool controlplane.Agents, agentName string) ([]declaredUnit, error) {
	waiting, err := r.unfinishedUnits(ctx, pool, "")
	return slices.DeleteFunc(waiting, func(u declaredUnit) bool {
		return (u.needs().Agent != agentName && u.dataAgent() != agentName) || u.perAgent()
	}), err
}

// pinnedUnits describes the waiting units that can run only on an agent. Force cannot move them, so they are then an error.
func (r *remote) pinnedUnits(ctx context.Context, pool controlplane.Agents, agentName string, force bool) (pinned []string, _ error) {
	waiting, err := r.waitingFor(ctx, pool, agentName)
	hasData := len(waiting) == 0 // as returning members do
	for _, u := range waiting {
		pinned = append(pinned, u.describe())
		hasData = hasData || u.dataAgent() != ""
	}
	if len(pinned) == 0 && err == nil {
		pinned, err = r.returningMembers(ctx, pool, agentName)
	}
	if force && len(pinned) > 0 {
		remedy := "change or delete them before you remove it"
		if hasData {
			remedy = `pass --move-data to take them to other machines; if you run "data give-up" for them or delete them instead, ` +
				"they lose their lasting data on " + agentName
		}
		return nil, fmt.Errorf("nothing runs on %s, but these can run nowhere else: %s; %s", agentName, abbreviate(pinned), remedy)
	}
	return pinned, err
}

// unfinishedUnits returns the units that have not ended, and are bound to an agent, or to none if its name is empty.
func (r *remote) unfinishedUnits(ctx context.Context, pool controlplane.Agents, agentName string) (units []declaredUnit, _ error) {
	for _, declared := range pool.Runs {
		bound, err := r.listUnits(ctx, declared.Untyped(), client.Fields(fields.OneTermEqualSelector(agentapi.UnitField, agentName)))
		if err != nil {
			return nil, err
		}
		units = append(units, bound...)
	}
	return slices.DeleteFunc(units, func(u declaredUnit) bool { return u.status.Ended() }), nil
}

func (r *remote) listUnits(ctx context.Context, declared agent.Units[kind.Instance], opts ...client.Option,
) (units []declaredUnit, _ error) {
	statusOf, err := agentapi.LocateStatus[agent.UnitStatus](declared.Kind.Kind().GoType())
	if err != nil {
		return nil, err
	}
	page, err := client.For(r.client, declared.Kind).List(ctx, opts...)
	for _, obj := range page.Items {
		units = append(units, declaredUnit{declared: declared, object: obj, status: statusOf(obj)})
	}
	return units, err
}

func (u declaredUnit) needs() (needs agent.Needs) {
	defer func() { _ = recover() }() // the scheduler reports a panic of Needs
	if u.declared.Needs != nil {
		needs = u.declared.Needs(u.object)
	}
	needs.Busy = needs.Busy || (u.declared.Sets != nil && u.object.GetLabels()[agent.ClaimLabel] != "")
	return needs
}

// dataAgent returns the agent to which lasting data pins the unit, or "".
func (u declaredUnit) dataAgent() string {
	if data := u.status.Data(); data != nil && data.Pinned {
		return data.Agent
	}
	return ""
}

func (u declaredUnit) inSet() bool {
	return u.declared.Sets != nil && u.object.GetLabels()[agent.SetLabel] != ""
}

func (u declaredUnit) perAgent() bool {
	return u.inSet() && u.object.GetAnnotations()[agentapi.AgentAnnotation] != ""
}

// describe names the unit, and what keeps it on an agent that is being drained.
func (u declaredUnit) describe() string {
	name := describe(u.declared.Kind.Kind(), u.object)
	switch needs := u.needs(); {
	case u.status.Phase == agent.Stopping:
		return name + " (stopping)"
	case u.perAgent() && !needs.Busy:
		return name + " (until the other units have gone)"
	case u.dataAgent() != "":
		return name + " (its data is on " + u.dataAgent() + ")"
	case needs.Agent != "" && !u.perAgent():
		return name + " (pinned to " + needs.Agent + ")"
	case needs.Busy:
		return name + " (busy)"
	case u.inSet() && !agentapi.InArray(u.object.GetAnnotations()):
		return fmt.Sprintf("%s (until %s/%s can spare it)", name, singular(u.declared.Sets), u.object.GetLabels()[agent.SetLabel])
	}
	return name
}
