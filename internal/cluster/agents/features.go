package agents

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/membership"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/scheduler"
)

// checkMembers returns an error that names a member which does not support the features since release 81e41234, or nil.
// It reads only memory.
func (p *Pools) checkMembers() error {
	return membership.CheckLevel(p.store, membership.UnitTermsLevel)
}

// newFeature names a feature that now needs and before does not, of those that members of release 81e41234 ignore. Otherwise it returns "".
func newFeature(now, before *agent.Needs) string {
	switch {
	case now.Timeout != 0 && before.Timeout == 0:
		return "a timeout"
	case now.WaitTimeout != 0 && before.WaitTimeout == 0:
		return "a timeout for waiting"
	case now.Retry.Limit != 0 && before.Retry.Limit == 0:
		return "retries"
	}
	return ""
}

// checkFeatures rejects needs that have gained a feature which a member would ignore. before is zero for a new object.
func (p *Pools) checkFeatures(now, before *agent.Needs) error {
	feature := newFeature(now, before)
	if feature == "" {
		return nil
	}
	if err := p.checkMembers(); err != nil {
		return fmt.Errorf("it needs %s, but %w: upgrade or remove that member first", feature, err)
	}
	return nil
}

// withTemplateFeatures adds checkFeatures to the validation of sets.
func (d *declared) withTemplateFeatures(s kind.Strategy) kind.Strategy {
	validate := s.Validate
	s.Validate = func(set, old kind.Instance) field.ErrorList {
		if errs := validate(set, old); len(errs) > 0 || d.pools.checkMembers() == nil {
			return errs
		}
		var before agent.Needs
		if old != nil {
			before = d.sets.TemplateNeeds(old)
		}
		if err := d.pools.checkFeatures(new(d.sets.TemplateNeeds(set)), &before); err != nil {
			return field.ErrorList{field.Invalid(field.NewPath("spec", "template", "spec"), field.OmitValueType{}, err.Error())}
		}
		return nil
	}
	return s
}

// checkUnitFeatures is checkFeatures for a user's write of a unit. It also rejects a timeout for a unit that is to stay with an agent which
// would ignore it. old may be nil.
func (d *declared) checkUnitFeatures(ctx context.Context, user *authn.User, now *agent.Needs, unit, old kind.Instance) error {
	var before agent.Needs
	switch {
	case newFeature(now, &before) == "":
		return nil
	case old != nil:
		before, _ = d.needs(old) // after a panic, it counts as new
	case d.createdBySet(user, unit):
		return nil // the unit waits, with a message
	}
	if err := d.pools.checkFeatures(now, &before); err != nil {
		return err
	}
	s := d.status(unit)
	if now.Timeout == 0 || before.Timeout != 0 || !holds(s) || mustLeave(now, s.Agent) {
		return nil
	}
	lease, err := d.pools.leases().Get(ctx, agentapi.LeaseNamespace, d.leaseName(s.Agent), client.Cached())
	if err == nil && !enforcesTimeouts(agentapi.StateOf(lease)) { // otherwise the unit controller decides
		return fmt.Errorf("it needs a timeout, but %s: upgrade that agent, or suspend the unit first", ignoresTimeouts(s.Agent))
	}
	return nil
}

func enforcesTimeouts(state agentapi.State) bool {
	return slices.Contains(state.Features, agentapi.TimeoutFeature)
}

func ignoresTimeouts(agentName string) string {
	return agentName + " runs an earlier release, which does not enforce timeouts"
}

// setTerms completes the status of a new binding to an agent with a state. s.Keelson may be shared, so it is replaced and not changed.
func (d *declared) setTerms(s *agent.UnitStatus, needs *agent.Needs, state agentapi.State) error {
	if err := d.pools.checkFeatures(needs, &agent.Needs{}); err != nil {
		return err
	}
	switch {
	case backingOff(s):
		return errors.New("the back-off of its retry has not ended")
	case needs.Timeout != 0 && !enforcesTimeouts(state):
		return errors.New(ignoresTimeouts(s.Agent))
	}
	setTimeout(s, needs.Timeout)
	return nil
}

// featurePlugins returns the scheduler plugins that hold back units for their timeouts and retries.
func (p *pool) featurePlugins() []scheduler.Plugin {
	return []scheduler.Plugin{&featureFilter{pool: p, holding: make(chan struct{}, 1)}, retryScore{p}}
}

// declaredOf returns the declaration of a unit of the pool's scheduler.
func (p *pool) declaredOf(u *scheduler.Unit) *declared {
	if len(p.kinds) == 1 {
		return p.kinds[0].declared
	}
	return p.kindOf(u.Kind().Is).declared
}

// featureFilter keeps a unit off the agents that would ignore its needs, and off all while a member would. The API rejects such a unit,
// unless it is written through that member.
type featureFilter struct {
	pool    *pool
	holding chan struct{} // has a value after a unit was held back for a member
	changed func()
}

// Name implements scheduler.Plugin.
func (*featureFilter) Name() string { return "AgentFeatures" }

// Inform implements scheduler.Informed.
func (f *featureFilter) Inform(m *controller.Manager, changed func()) {
	f.changed = changed
	m.Add(f)
}

// Run wakes the units that were held back, once the last member is upgraded.
func (f *featureFilter) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.holding:
		}
		for upgraded := false; !upgraded; upgraded = f.pool.pools.checkMembers() == nil {
			if !rungroup.Sleep(ctx, time.Second) {
				return nil
			}
		}
		f.changed()
	}
}

func (f *featureFilter) needs(u *scheduler.Unit) *agent.Needs {
	needs, _ := f.pool.declaredOf(u).needs(u.Object) // the scheduler reports a panic
	return &needs
}

// PreFilter implements scheduler.PreFilter.
func (f *featureFilter) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	err := f.pool.pools.checkFeatures(f.needs(c.Unit), &agent.Needs{})
	if err == nil {
		return nil
	}
	select {
	case f.holding <- struct{}{}:
	default:
	}
	return scheduler.RejectForGood("%v", err)
}

// Filter implements scheduler.Filter.
func (f *featureFilter) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if !agentapi.HasFeature(t.Object.GetAnnotations(), agentapi.TimeoutFeature) && f.needs(c.Unit).Timeout != 0 {
		return scheduler.RejectForGood("node(s) ran an earlier release, which does not enforce timeouts")
	}
	return nil
}

// Group implements scheduler.Grouper. newFeature names a timeout before any other feature, so it also tells what Filter depends on.
func (f *featureFilter) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{Unit: newFeature(f.needs(u), &agent.Needs{})}, true
}

// Requeue implements scheduler.Requeuer.
func (*featureFilter) Requeue(_ *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.TargetAdded || e.Kind == scheduler.TargetChanged
}
