package agents

import (
	"context"
	"errors"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// applyBeforeStart gives a unit the needs that it has gained, when its agent reports a start without them. It then returns a
// conflict, after which the agent reads the unit again. The unit controller cannot do this: it may run too late, and after a crash of the
// agent the status shows a run, whose ports must not change.
func (d *declared) applyBeforeStart(ctx context.Context, unit, old kind.Instance) error {
	was := d.status(old)
	if d.status(unit).Starts == was.Starts || !unitstatus.Is(was, unitstate.Active) {
		return nil
	}
	needs, _ := d.needs(old) // the scheduler reports a panic
	if len(unitneeds.Unapplied(&needs, was)) == 0 {
		return nil
	}
	event := unitstatus.FollowNeeds{Needs: &needs}
	if needs.Peers {
		event.Group = d.groupOf(old, &needs)
	}
	next, err := d.view.Advance(ctx, d.pools.Client, old, event)
	if err != nil || unitstatus.Equal(was, &next) {
		return err
	}
	return apierrors.NewConflict(d.Units.GroupResource(), unit.GetName(), errors.New("it has new needs: read it again"))
}

// gainsIgnoredNeed reports whether a write adds a need that a bound unit's agent must enforce, although that is outdated.
func (d *declared) gainsIgnoredNeed(ctx context.Context, s *agent.UnitStatus, now, before *agent.Needs) bool {
	return unitneeds.GainsFeature(now, before) && d.agentState(ctx, s.Agent).Outdated()
}

// explainUnapplied returns why a unit with a status lacks some of its needs, or "".
func explainUnapplied(s *agent.UnitStatus, needs *agent.Needs) string {
	pending := unitneeds.Unapplied(needs, s)
	if len(pending) == 0 || !unitstatus.Is(s, unitstate.Active) || !unitstatus.Is(s, unitstate.Started) {
		return ""
	}
	return fmt.Sprintf("it now needs %s, but keeps its earlier needs until its next start", namesOf(pending))
}

func namesOf(features []unitneeds.Feature) string {
	var names []string
	for _, f := range features {
		names = append(names, f.Name)
	}
	return strings.Join(names, " and ")
}

// warnUnapplied records the result of explainUnapplied as an event, once for each binding and text.
func (r *unitController) warnUnapplied(unit kind.Instance, why string) {
	key := controller.KeyOf(unit)
	if why == "" {
		r.warned.Delete(key)
		return
	}
	warning := agentapi.BindingID(unit.GetUID(), r.status(unit).Fence) + why
	if previous, _ := r.warned.Load(key); previous != warning {
		r.warned.Store(key, warning)
		r.lifecycle.Recorder.Event(unit, corev1.EventTypeWarning, "NeedsNotApplied", "On %s: %s", r.agentOf(unit), why)
	}
}
