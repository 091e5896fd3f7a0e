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
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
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
	if errors.Is(err, unitset.ErrSparesNone) {
		err = errors.New("the maxUnavailable or minAvailable of its set lets no unit stop: change those, or suspend the unit first")
	}
	if pending != "" || err != nil {
		return pending, cmp.Or(err, b.Withdraw(ctx))
	}
	return b.unit.Step(ctx)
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
