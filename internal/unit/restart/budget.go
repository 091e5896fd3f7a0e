package restart

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Budgeted restarts one run of a unit once its set, if it has one, can spare it. A set accepts no proposal for a busy unit, so the budget
// is then only checked beforehand.
//
// The restart is useful only while the caller is waiting, but a set keeps a proposal until its budget allows it. So the unit has a proposal
// only while the budget seems to allow it, and a caller that gives up calls Withdraw.
type Budgeted struct {
	unit *Unit
	sets *unitset.Sets // nil if no budget applies
}

// NewBudgeted returns the restart of the run that a version of a unit shows.
func NewBudgeted(c client.Client, declared agent.Units[kind.Instance], unit kind.Instance) (*Budgeted, error) {
	u, err := NewUnit(c, declared.Kind.Kind(), unit)
	if err != nil {
		return nil, err
	}
	inSet := declared.Sets != nil && unit.GetLabels()[agent.SetLabel] != "" && controller.OwnerOf(unit) != nil
	if !inSet || agentapi.InArray(unit.GetAnnotations()) {
		return &Budgeted{unit: u}, nil
	}
	if busy := (&Set{declared: declared}).busy; !busy(unit) {
		u.sparesBusy = busy
	}
	sets, err := unitset.New(unitset.Config{Kind: declared.Sets, Units: declared.Kind.Kind()})
	if err != nil {
		return nil, err
	}
	return &Budgeted{unit: u, sets: sets}, nil
}

// Step is like Unit.Step.
func (b *Budgeted) Step(ctx context.Context) (pending string, err error) {
	if b.sets != nil && !b.unit.requested {
		pending, err = b.sets.AwaitedForRestart(ctx, b.unit.client, b.unit.before)
	}
	if pending != "" && err == nil {
		err = b.requireProspect(ctx, pending)
	}
	if errors.Is(err, unitset.ErrSparesNone) {
		err = errors.New("the maxUnavailable or minAvailable of its set lets no unit stop: change those, or suspend the unit first")
	}
	if pending != "" || err != nil {
		return pending, cmp.Or(err, b.Withdraw(ctx))
	}
	return b.unit.Step(ctx)
}

// requireProspect fails if the set waits only for units that need an operator. One that restarts, or whose data moves, is worth the wait.
func (b *Budgeted) requireProspect(ctx context.Context, pending string) error {
	u := b.unit
	key := controller.Key{Namespace: u.before.GetNamespace(), Name: u.before.GetLabels()[agent.SetLabel]}
	_, units, err := b.sets.Load(ctx, u.client, key)
	if err != nil {
		return err
	}

	var stuck error
	for _, other := range units {
		s := u.status(other)
		switch why := whyStuck(s); {
		case why != "":
			const text = "its set needs %s, and %s %s: repair that, or suspend the unit first"
			stuck = cmp.Or(stuck, fmt.Errorf(text, pending, other.GetName(), why))
		case !s.Available() && !s.Asleep():
			return nil
		}
	}
	return stuck
}

// whyStuck returns why a unit is unlikely to become available by itself, or "".
func whyStuck(s *agent.UnitStatus) string {
	switch {
	case s.AgentLost:
		return "is on a lost agent"
	case s.Available():
		return ""
	case unitstatus.Stranded(s):
		return "cannot get its data"
	case unitstatus.Is(s, unitstate.Suspended):
		return "is suspended"
	case unitstatus.FailsRepeatedly(s):
		return "keeps failing"
	case unitstatus.Is(s, unitstate.Queued) && s.Reason == unitstatus.ReasonUnschedulable:
		return "cannot be placed"
	}
	return ""
}

// Withdraw removes the proposal of Step, unless the set has accepted it. It keeps one that another client had made before.
func (b *Budgeted) Withdraw(ctx context.Context) error {
	u := b.unit
	for units := client.For(u.client, kind.Untyped(u.kind)); u.proposed; {
		unit, err := units.Get(ctx, u.before.GetNamespace(), u.before.GetName())
		if err == nil && unit.GetUID() == u.before.GetUID() && unit.GetAnnotations()[agentapi.ProposedRestartAnnotation] == u.run {
			const format = `{"metadata":{"resourceVersion":%q,"annotations":{%q:null}}}`
			patch := fmt.Appendf(nil, format, unit.GetResourceVersion(), agentapi.ProposedRestartAnnotation)
			_, err = units.Patch(ctx, unit.GetNamespace(), unit.GetName(), types.MergePatchType, patch)
		}
		if client.IgnoreNotFound(err) == nil {
			u.proposed = false
		} else if !apierrors.IsConflict(err) {
			return err
		}
	}
	return nil
}
