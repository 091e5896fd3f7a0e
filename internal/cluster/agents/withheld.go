package agents

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/adminapi"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

const (
	// leaseReadTimeout limits how long a write of a unit waits for the Lease of its agent.
	leaseReadTimeout = 5 * time.Second

	// withheldRecheck is how often a unit with withheld needs is checked, since the upgrade of a member triggers nothing.
	withheldRecheck = time.Minute
)

// withhold removes from needs the features that a unit runs without on an agent with the given features, and returns them. See
// unitneeds.LastRun.
func (d *declared) withhold(s *agent.UnitStatus, needs *agent.Needs, agentName string, reported func() []string) []unitneeds.Feature {
	run := unitneeds.LastRunOf(s)
	if run.Agent != agentName {
		return nil
	}
	return run.Withhold(needs, d.unavailable(reported))
}

// unavailable returns a function that reports whether an agent or a member lacks a feature.
func (d *declared) unavailable(reported func() []string) func(*unitneeds.Feature) bool {
	return func(f *unitneeds.Feature) bool {
		return !slices.Contains(reported(), f.Agent) || d.pools.checkLevel(f.Level) != nil
	}
}

// featuresOf returns a function that reads the features of an agent from the cache. An agent without a Lease has none.
func (d *declared) featuresOf(agentName string) func() []string {
	return func() []string {
		ctx, cancel := context.WithTimeout(context.Background(), leaseReadTimeout)
		defer cancel()
		return d.agentState(ctx, agentName).Features
	}
}

// withholdOnAgent is withhold for the agent of a bound unit.
func (d *declared) withholdOnAgent(s *agent.UnitStatus, needs *agent.Needs) []unitneeds.Feature {
	return d.withhold(s, needs, s.Agent, d.featuresOf(s.Agent))
}

// withholdInWrite returns unitstatus.Write.Withhold. before returns the needs of the stored unit.
func (d *declared) withholdInWrite(before func() (agent.Needs, error)) func(was, now *agent.UnitStatus, needs *agent.Needs) string {
	return func(was, now *agent.UnitStatus, needs *agent.Needs) string {
		run := unitneeds.LastRunOf(was)
		if run.MayWithhold(needs) {
			earlier, _ := before() // after a panic, all needs count as new
			run.Require(needs, &earlier)
		}
		if run.Unknown() {
			run.Assume(needs, d.featuresOf(run.Agent)())
		}
		required := run.Record(needs, was, now)
		if now.Agent == run.Agent {
			run.Withhold(needs, d.unavailable(d.featuresOf(run.Agent)))
		}
		return required
	}
}

// missingRecord returns ExtendedStatus.Required for a waiting unit that lacks it, or "". It must be stored before the agent is rolled back.
func (d *declared) missingRecord(s *agent.UnitStatus, needs *agent.Needs) string {
	run := unitneeds.LastRunOf(s)
	if !run.Unknown() || !run.MayWithhold(needs) {
		return ""
	}
	run.Assume(needs, d.featuresOf(run.Agent)())
	return run.Record(needs, s, s)
}

// applyBeforeStart gives a unit the features that its agent has gained, when that agent reports a start without them. It then returns a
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
	lease, err := d.pools.Leases().Get(ctx, agentapi.LeaseNamespace, d.view.LeaseName(was.Agent)) // the cache may predate the upgrade
	if err != nil {
		return client.IgnoreNotFound(err)
	}
	d.withhold(was, &needs, was.Agent, func() []string { return agentapi.StateOf(lease).Features })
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

// explainUnapplied returns why a unit with a status lacks some of its needs, or "". kept holds the needs that are not withheld.
func (d *declared) explainUnapplied(s *agent.UnitStatus, kept *agent.Needs, withheld []unitneeds.Feature) string {
	if !unitstatus.Is(s, unitstate.Active) {
		return ""
	}
	if len(withheld) == 0 {
		if pending := unitneeds.Unapplied(kept, s); len(pending) > 0 && unitstatus.Is(s, unitstate.Started) {
			return fmt.Sprintf("it now needs %s, but keeps its earlier needs until its next start", namesOf(pending))
		}
		return ""
	}
	cause := s.Agent + " runs an earlier release: upgrade that agent"
	for _, f := range withheld {
		if err := d.pools.checkLevel(f.Level); err != nil {
			cause = err.Error() + ": upgrade the members, and then the agents"
		}
	}
	return fmt.Sprintf("it now needs %s, but keeps its earlier needs because %s", namesOf(withheld), cause)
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

// noteWithheld keeps the result of Withheld current.
func (r *unitController) noteWithheld(key controller.Key, s *agent.UnitStatus, withheld []unitneeds.Feature) {
	if len(withheld) == 0 || s.AgentLost || !unitstatus.Is(s, unitstate.Active) {
		r.withheld.Delete(key)
		return
	}
	r.withheld.Store(key, r.explainUnapplied(s, nil, withheld))
}

// Withheld returns which needs are withheld from the units on outdated agents, and why. Only the member that runs the controllers knows
// any.
func (p *Pools) Withheld() map[adminapi.ProblemObject]string {
	all := map[adminapi.ProblemObject]string{}
	for _, each := range p.all {
		running := each.running.Load()
		if running == nil {
			continue
		}
		for _, c := range running.unitControllers {
			for stored, why := range c.withheld.Range {
				key := stored.(controller.Key)
				unit := adminapi.ProblemObject{Resource: c.Units.String(), Kind: c.Units.Name, Namespace: key.Namespace, Name: key.Name}
				all[unit] = why.(string)
			}
		}
	}
	return all
}
