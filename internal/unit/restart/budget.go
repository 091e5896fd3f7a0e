package restart

import (
	"context"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// WithinBudget returns the steps that restart one run of a unit once its set, if it has one, can spare it. A set accepts no proposal for a
// busy unit, so the budget is then only checked beforehand.
func WithinBudget(c client.Client, declared agent.Units[kind.Instance], unit kind.Instance) (func(context.Context) (string, error), error) {
	u, err := NewUnit(c, declared.Kind.Kind(), unit)
	if err != nil {
		return nil, err
	}
	inSet := declared.Sets != nil && unit.GetLabels()[agent.SetLabel] != "" && controller.OwnerOf(unit) != nil
	if !inSet || agentapi.InArray(unit.GetAnnotations()) {
		return u.Step, nil
	}
	s := &Set{client: c, declared: declared, status: u.status, inPlace: true, left: []*Unit{u}}
	s.key = controller.Key{Namespace: unit.GetNamespace(), Name: unit.GetLabels()[agent.SetLabel]}
	if !s.busy(unit) {
		u.sparesBusy = s.busy
	}
	s.sets, err = unitset.New(unitset.Config{Kind: declared.Sets, Units: declared.Kind.Kind()})
	return s.Step, err
}
