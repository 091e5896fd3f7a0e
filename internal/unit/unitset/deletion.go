package unitset

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// deleteUnits carries out the removals of a plan.
func (r *reconciler) deleteUnits(ctx context.Context, p *plan) error {
	return r.writeUnits(p.removals, func(m *member) error {
		ctx := origin.WithReason(ctx, removalRules[m.removal].text)
		unit, err := r.markPlanned(ctx, m.unit)
		if err != nil {
			return err
		}
		uid, version := client.IfUID(unit.GetUID()), client.IfVersion(unit.GetResourceVersion())
		return client.For(r.client, kind.Untyped(r.cfg.Units)).Delete(ctx, unit.GetNamespace(), unit.GetName(), uid, version)
	})
}

// markPlanned asks the agent of a unit that may have connections to drain it when it is deleted. It returns the version to delete.
func (r *reconciler) markPlanned(ctx context.Context, unit kind.Instance) (kind.Instance, error) {
	if s := r.unitStatus(unit); !unitstatus.Is(s, unitstate.Started) || len(unitstatus.Extended(s).Ports) == 0 || markedPlanned(unit) {
		return unit, nil
	}
	marked := r.cfg.Units.Copy(unit)
	annotate(marked, agentapi.PlannedAnnotation, "true")
	marked, err := client.For(r.client, kind.Untyped(r.cfg.Units)).Update(ctx, marked)
	if isRejected(err) {
		return unit, nil // a unit that the application's rules no longer accept must still be replaceable
	}
	return marked, err
}

// isRejected reports whether the application's rules do not accept a write.
func isRejected(err error) bool {
	return apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err)
}

func markedPlanned(unit kind.Instance) bool {
	return unit.GetAnnotations()[agentapi.PlannedAnnotation] != ""
}
