package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// guard returns why a write of a declared unit is denied, or "". It applies to every user, administrators included.
func (d *declared) guard(ctx context.Context, r *admission.Request) (denial string, err error) {
	if ctx.Value(fleet.OwnWrite{}) != nil {
		return "", nil
	}
	old, unit, err := d.change(ctx, r)
	if err != nil {
		return "", err
	}
	if r.Verb == client.Delete && old != nil {
		forced := r.Delete != nil && r.Delete.GracePeriodSeconds != nil && *r.Delete.GracePeriodSeconds <= 0
		if forced && d.status(old).Session != "" {
			return "an Exclusive unit is removed only when it has stopped, or its session and grace period have expired", nil
		}
		if !r.DryRun {
			return "", d.data.BeforeDeletion(ctx, old)
		}
	}
	if unit == nil {
		return "", nil
	}
	if d.claims != nil {
		denial = d.claims.Guard(ctx, r, unit, old)
	}
	if denial = cmp.Or(denial, lastingdata.GuardMember(&r.User, unit, old), d.data.GuardPerAgent(&r.User, unit, old)); denial != "" {
		return denial, nil
	}
	if old == nil {
		return "", d.checkNeeds(ctx, r, unit, nil)
	}
	if denial = d.guardRestart(ctx, unit, old); denial != "" {
		return denial, nil
	}
	was, now := d.status(old), d.status(unit)
	changes := unitstatus.Changes(was, now, d.write(unit, old))
	if changes.Beyond(unitstate.Application) == "" && d.becomesBusyTooLate(unit, old) { // the agent's other reports must get through
		return "the unit has been asked to stop or has ended, so it cannot become busy", nil
	}
	if changes == 0 {
		return "", d.checkNeeds(ctx, r, unit, old)
	}
	if id, ok := agentapi.Parse(r.User.Name, r.User.Groups); ok && r.Subresource == "status" && id.Resource == d.resource {
		if denial, err = d.guardReport(ctx, id, unit, was, changes); denial != "" || err != nil || r.DryRun {
			return denial, err
		}
		if denial, err = d.guardGang(ctx, unit, old); denial != "" || err != nil {
			return denial, err
		}
		return "", d.applyBeforeStart(ctx, unit, old)
	}
	if changes.Beyond(unitstate.Client) != "" || !unitstate.Allows(unitstate.Client, unitstatus.Of(was), unitstatus.Of(now)) {
		return "the control plane maintains the fields of agent.UnitStatus, so writes and conversions must keep them; " +
			"to evict a unit that is Bound or Running, set status.phase to Stopping", nil
	}
	if unitstatus.Misleads(now) {
		return "the reason " + now.Reason + " is reserved: choose another", nil
	}
	return "", d.checkNeeds(ctx, r, unit, old)
}

// becomesBusyTooLate reports whether a write would give work to a unit that being busy can no longer protect.
func (d *declared) becomesBusyTooLate(unit, old kind.Instance) bool {
	s := d.status(old)
	if old.GetDeletionTimestamp() == nil && !unitstatus.Is(s, unitstate.Leaving|unitstate.Ended) {
		return false
	}
	before, _ := d.needs(old)
	now, _ := d.needs(unit)
	return now.Busy && !before.Busy
}

// change returns the unit before and after a write, in the storage version. Either may be nil.
func (d *declared) change(ctx context.Context, r *admission.Request) (old, unit kind.Instance, err error) {
	scale, scales := r.Object.(*autoscalingv1.Scale)
	if old = r.Old; old != nil && (r.Kind.Hub != nil || reflect.TypeOf(old) != d.Units.GoType()) { // a conversion may have lost fields
		if old, err = client.For(d.pools.Client, kind.Untyped(d.Units)).Get(ctx, r.Namespace, r.Old.GetName()); err != nil {
			return nil, nil, err
		}
		if r.Verb == client.Update && old.GetResourceVersion() != r.Old.GetResourceVersion() {
			return nil, nil, apierrors.NewConflict(d.Units.GroupResource(), r.Name, errors.New("it has changed meanwhile: try again"))
		}
	}
	if unit = r.Object; scales && old != nil && r.Kind.Scale != nil {
		converted, err := r.Kind.FromStored(ctx, []kind.Instance{old})
		if err != nil {
			return nil, nil, err
		}
		unit = r.Kind.Copy(converted[0])
		r.Kind.Scale.Set(unit, scale.Spec.Replicas)
	}
	unit, err = storedAs(ctx, d.Units, r.Kind, unit)
	return old, unit, err
}

// guardReport checks the status that a unit's agent writes.
func (d *declared) guardReport(ctx context.Context, id agentapi.ID, unit kind.Instance, was *agent.UnitStatus, changes unitstatus.Fields,
) (string, error) {
	if own, err := d.view.OwnsBinding(ctx, id, was.Fence); err != nil {
		return "", err
	} else if !own {
		return "the unit was bound to an earlier machine with the name " + id.Name, nil
	}
	now := d.status(unit)
	from, to := unitstatus.Of(was), unitstatus.Of(now)
	starts := now.Phase == agent.Running && (was.Phase != agent.Running || now.Starts != was.Starts || now.Session != was.Session)
	adopts := adoptsExclusive(was, now)
	switch {
	case now.Fence != was.Fence:
		return fmt.Sprintf("status.fence is %d, but the unit's binding is %d", now.Fence, was.Fence), nil
	case (from != to || !unitstatus.MayRun(was)) && !unitstate.Allows(unitstate.Agent, from, to):
		return fmt.Sprintf("an agent may not report the phase %q of a unit that is %s", now.Phase, was.Phase), nil
	case now.Starts < was.Starts:
		return "an agent may not lower status.starts", nil
	case changes.Beyond(unitstate.Agent) != "":
		return "an agent may not change the fields that the control plane maintains, such as " + changes.Beyond(unitstate.Agent), nil
	case !unitneeds.ValidAddresses(now):
		return "status.keelson.addresses may have only an IP address and a number for each of the unit's ports", nil
	case invalidSession(was, now, starts || adopts):
		return "status.session must be set when the unit starts, and cleared when it has stopped", nil
	case !starts && !adopts:
		return "", nil
	case !adopts && unitstatus.Extended(was).Predecessor != "":
		return "the unit may not start until its predecessor has stopped", nil
	}
	return d.guardRun(ctx, id, unit, adopts)
}

// invalidSession reports whether an agent's report keeps the session of a stopped unit, or changes it without beginning a run.
func invalidSession(was, now *agent.UnitStatus, beginsRun bool) bool {
	return (!unitstatus.MayRun(now) && now.Session != "") || (unitstatus.MayRun(now) && !beginsRun && now.Session != was.Session)
}

// guardRun checks a report that starts or adopts a run.
func (d *declared) guardRun(ctx context.Context, id agentapi.ID, unit kind.Instance, adopts bool) (string, error) {
	now := d.status(unit)
	if needs, _ := d.needs(unit); !adopts && mustLeave(&needs, id.Name) {
		return "the unit is canceled, suspended or needs another agent", nil
	} else if !adopts {
		if denial, err := d.data.GuardStart(ctx, unit, &needs); denial != "" || err != nil {
			return denial, err
		}
		if why, err := d.restores.AwaitsResults(ctx, d.data, unit); why != "" || err != nil {
			return "", cmp.Or(err, d.heldBack(unit, why))
		}
	}
	if now.Policy.OnLost != agent.Exclusive {
		return "", nil
	}
	if lease, err := d.sessions.LeaseOf(ctx, id, now.Session); err != nil {
		return "", err
	} else if lease == 0 {
		return "an Exclusive unit starts only under a current session", nil
	}
	why, err := d.exclusiveWait(ctx, unit.GetNamespace())
	if why == "" {
		return "", err
	}
	return "", d.heldBack(unit, why)
}

func (d *declared) heldBack(unit kind.Instance, why string) error {
	return fleet.HeldBack(apierrors.NewForbidden(d.Units.GroupResource(), unit.GetName(), errors.New(why)), why)
}

// guardGang evicts a member of a whole gang instead of letting it start alone. After a crash of its agent, that attempt is the only
// indication that its run has ended.
func (d *declared) guardGang(ctx context.Context, unit, old kind.Instance) (string, error) {
	now := d.status(unit)
	if now.Starts == d.status(old).Starts || !unitstatus.RestartsAlone(now) || !d.gangMember(unit).needs.WholeGang {
		return "", nil
	}
	return "the unit starts again only with its whole gang", d.view.Send(ctx, d.pools.Client, old, unitstatus.RestartGang{})
}

// adoptsExclusive reports whether a new process of an agent takes over a run, and moves it to its own session. That is not a start, so it
// is also allowed for a unit that is about to stop.
func adoptsExclusive(was, now *agent.UnitStatus) bool {
	continues := unitstatus.MayRun(was) && now.Phase == was.Phase && now.Starts == was.Starts
	newProcess := unitstatus.Extended(now).Process != unitstatus.Extended(was).Process
	return continues && newProcess && was.Session != "" && now.Session != was.Session
}

// mustLeave reports whether a unit's needs make the control plane take it off an agent.
func mustLeave(needs *agent.Needs, agentName string) bool {
	return needs.Canceled || needs.Suspended || (needs.Agent != "" && needs.Agent != agentName)
}

// checkNeeds rejects invalid needs, and changes that a bound unit cannot follow. old may be nil.
func (d *declared) checkNeeds(ctx context.Context, r *admission.Request, unit, old kind.Instance) error {
	needs, err := d.needs(unit)
	if err == nil {
		err = cmp.Or(d.validate(&needs), d.checkUnitPorts(unit, old), d.checkUnitGrace(&r.User, needs.Policy, unit, old))
	}
	if old != nil {
		s := d.status(old)
		bound := unitstatus.Holds(s)
		const unbind = "first suspend it and wait until it has stopped, or replace it"
		replace := func(format string, args ...any) error { // for advice to replace or delete the unit
			return errors.New(fmt.Sprintf(format, args...) + unitstatus.DeletionCost(old, s))
		}
		before, errBefore := d.needs(old)
		var exclusion string
		if err == nil {
			if exclusion, err = d.excludesAgent(ctx, unit, old, &needs, &before); err != nil {
				return err
			}
		}
		switch {
		case (errBefore != nil || d.validate(&before) != nil) && reflect.DeepEqual(needs, before): // so that it can lose its finalizers
			return nil
		case err != nil:
		case bound && (!maps.Equal(needs.Resources, before.Resources) || d.changesPolicy(unit, old, &needs, &before)):
			err = replace("its resources and policy cannot change while it is bound to %s: %s", s.Agent, unbind)
		case needs.Data.Keep != before.Data.Keep && errBefore == nil:
			err = replace("whether it keeps data cannot change: replace it")
		case bound && !unitneeds.SamePorts(needs.Ports, before.Ports):
			err = replace("its ports cannot change while it is bound to %s: %s", s.Agent, unbind)
		case bound && !unitneeds.SameAudiences(needs.Tokens, before.Tokens):
			err = replace("the audiences of its tokens cannot change while it is bound to %s: %s", s.Agent, unbind)
		case exclusion != "":
			err = replace("%s: %s", exclusion, unbind)
		case bound && d.gainsIgnoredNeed(ctx, s, &needs, &before):
			err = fmt.Errorf("its agent %s could ignore the new need, because %s", s.Agent, agentapi.OutdatedProblem)
		case unitstatus.OnLastStart(s) && forcesLeaving(&needs, &before, s.Agent):
			err = replace("it has no start left, so it would fail if it left %s: let it finish, or cancel or delete it", s.Agent)
		case !d.Units.SameSpec(unit, old):
			r.Warnings = append(r.Warnings, deferredChanges(old, s, &before, &needs)...)
		}
	}
	if err != nil {
		problem := field.Invalid(d.blame(unit, old), field.OmitValueType{}, err.Error())
		return apierrors.NewInvalid(d.Units.GroupVersionKind().GroupKind(), unit.GetName(), field.ErrorList{problem})
	}
	return nil
}

// changesPolicy reports whether a write changes a unit's policy, other than from Move to Stay for a claim.
func (d *declared) changesPolicy(unit, old kind.Instance, needs, before *agent.Needs) bool {
	return needs.Policy != before.Policy && !d.turnsToStay(unit, old)
}

// forcesLeaving reports whether a change of needs makes a unit leave its agent without canceling it.
func forcesLeaving(needs, before *agent.Needs, agentName string) bool {
	return mustLeave(needs, agentName) && !needs.Canceled && !mustLeave(before, agentName)
}

// deferredChanges returns warnings about the parts of a changed spec that do not apply at once.
func deferredChanges(unit kind.Instance, s *agent.UnitStatus, before, now *agent.Needs) (warnings []string) {
	if s.Ended() && !now.Canceled {
		const text = "the unit has ended as %s, and does not run again: delete it and create it again%s"
		return []string{fmt.Sprintf(text, s.Phase, unitstatus.DeletionCost(unit, s))}
	}
	if !unitstatus.Holds(s) || mustLeave(now, s.Agent) {
		return nil
	}
	if s.Phase == agent.Running && s.Policy.Restart != agent.Always {
		warning := "the unit keeps running with the spec that it was started with"
		if now.Timeout != before.Timeout {
			warning += ", but the new timeout applies"
		}
		warnings = append(warnings, warning)
	} else if unitstatus.OnLastStart(s) {
		const text = "the unit has no start left, so it cannot restart with this spec: replace it"
		warnings = append(warnings, text+unitstatus.DeletionCost(unit, s))
	}
	return warnings
}

func (d *declared) validate(n *agent.Needs) error {
	if len(n.Secrets) > 0 && !d.Units.Namespaced {
		return fmt.Errorf("it names Secrets, but %s have no namespace", d.Units.Plural)
	}
	return unitneeds.Validate(n)
}

// checkOffer rejects a write of an agent's object that makes its offer invalid.
func (p *pool) checkOffer(ctx context.Context, r *admission.Request) error {
	check := func(obj kind.Instance) error {
		obj, err := storedAs(ctx, p.Kind, r.Kind, obj)
		if err != nil || obj == nil {
			return nil //nolint:nilerr // the write reports a failed conversion
		}
		offer, _ := p.offer(obj) // the scheduler reports a panic, which the object may cause until it has a status
		return validateOffer(&offer)
	}
	if err := check(r.Object); err != nil && check(r.Old) == nil {
		return apierrors.NewBadRequest(fmt.Sprintf("%s %s is invalid: %v", p.Kind.Name, r.Name, err))
	}
	return nil
}
