package unitset

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

func (r *reconciler) removeUnits(ctx context.Context, p *plan) error {
	units := client.For(r.client, kind.Untyped(r.cfg.Units))
	reasons := make(map[string]string, len(p.remove))
	for _, m := range p.remove {
		reasons[m.unit.GetName()] = p.whyRemoved(m)
	}
	return r.writeUnits(p.remove, func(unit kind.Instance) error {
		ctx := origin.WithReason(ctx, reasons[unit.GetName()])
		unit, err := r.markPlanned(ctx, unit)
		if err != nil {
			return err
		}
		uid, version := client.IfUID(unit.GetUID()), client.IfVersion(unit.GetResourceVersion())
		return units.Delete(ctx, unit.GetNamespace(), unit.GetName(), uid, version)
	})
}

// whyRemoved returns the first reason for choosing a unit that the plan removes, for the log.
func (p *plan) whyRemoved(m *member) string {
	switch {
	case m.status.Ended():
		return "it has ended"
	case p.set.Spec.Completions != nil:
		return "its array no longer needs it"
	case m.departure != stays:
		return "its agent is being drained"
	case m.casualty():
		return "its agent has failed since it got a new template"
	case !p.updated(m) && p.verdict == worse:
		return "its set returns to the stable template"
	case !p.updated(m):
		return "its template is outdated"
	case p.set.Spec.PerAgent:
		return "its agent is gone, no longer matches, or has another unit of the set"
	case m.wholeGang:
		return "its gang is incomplete or no longer needed"
	case p.halted && !p.available(m):
		return "it is unavailable, and its rollout has halted"
	}
	return "its set no longer needs it"
}

// markPlanned asks the agent of a unit that may have connections to drain it when it is deleted. It returns the version to delete.
func (r *reconciler) markPlanned(ctx context.Context, unit kind.Instance) (kind.Instance, error) {
	if s := r.unitStatus(unit); !unitstatus.Is(s, unitstate.Started) || len(unitstatus.Extended(s).Ports) == 0 || markedPlanned(unit) {
		return unit, nil
	}
	marked := r.cfg.Units.Copy(unit)
	annotate(marked, agentapi.PlannedAnnotation, "true")
	marked, err := client.For(r.client, kind.Untyped(r.cfg.Units)).Update(ctx, marked)
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) {
		return unit, nil // a unit that the application's rules no longer accept must still be replaceable
	}
	return marked, err
}

func markedPlanned(unit kind.Instance) bool {
	return unit.GetAnnotations()[agentapi.PlannedAnnotation] != ""
}

// withdrawMarks removes the mark from the units that stay after all, such as one that was claimed just before its deletion.
func (p *plan) withdrawMarks() {
	for _, m := range p.members {
		if m.active() && !m.removed && markedPlanned(m.unit) {
			p.edits = append(p.edits, edit{member: m, drop: agentapi.PlannedAnnotation})
		}
	}
}
