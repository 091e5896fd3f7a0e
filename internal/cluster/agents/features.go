package agents

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
	"github.com/keelson-dev/keelson/internal/cluster/agents/lastingdata"
	"github.com/keelson-dev/keelson/internal/cluster/membership"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
)

// checkMembers returns an error that names a member which does not support the features since release 81e41234, or nil.
// It reads only memory.
func (p *Pools) checkMembers() error { return p.checkLevel(agentapi.UnitTermsLevel) }

func (p *Pools) checkLevel(level agentapi.Level) error {
	return membership.CheckLevel(p.Store, level)
}

// checkFeatures rejects needs that have gained a feature which a member would ignore. before is nil for a new object.
func checkFeatures(now, before *agent.Needs, checkLevel func(agentapi.Level) error) error {
	for feature := range unitneeds.NewFeatures(now, before) {
		if err := checkLevel(feature.Level); err != nil {
			return fmt.Errorf("it needs %s, but %w: upgrade or remove that member first", feature.Name, err)
		}
	}
	return nil
}

// withTemplateFeatures adds checkFeatures to the validation of sets.
func (d *declared) withTemplateFeatures(s kind.Strategy) kind.Strategy {
	validate := s.Validate
	s.Validate = func(set, old kind.Instance) field.ErrorList {
		if errs := validate(set, old); len(errs) > 0 {
			return errs
		}
		for name, level := range matching.NewSetFields(set, old) {
			if err := d.pools.checkLevel(level); err != nil {
				return field.ErrorList{field.Forbidden(field.NewPath("spec", name), err.Error()+": upgrade or remove that member first")}
			}
		}
		var before agent.Needs
		if old != nil {
			if d.view.Sets.Kind().SameSpec(set, old) {
				return nil
			}
			before = d.view.Sets.TemplateNeeds(old)
		}
		if err := checkFeatures(new(d.view.Sets.TemplateNeeds(set)), &before, d.pools.checkLevel); err != nil {
			return field.ErrorList{field.Invalid(field.NewPath("spec", "template", "spec"), field.OmitValueType{}, err.Error())}
		}
		return nil
	}
	return s
}

// checkUnitFeatures is checkFeatures for a user's write of a unit. It also rejects a feature for a unit that is to stay with an agent which
// would ignore it. old may be nil.
func (d *declared) checkUnitFeatures(ctx context.Context, user *authn.User, now *agent.Needs, unit, old kind.Instance) error {
	var before agent.Needs
	switch {
	case unitneeds.FeatureSet(now) == 0:
		return nil
	case old != nil:
		before, _ = d.needs(old) // after a panic, the unit counts as new
	case d.createdBySet(user, unit):
		return nil // the unit waits, with a message
	}
	if err := checkFeatures(now, &before, d.pools.checkLevel); err != nil {
		return err
	}
	s := d.status(unit)
	if unitneeds.Lacks(nil, now, &before) == "" || !unitstatus.Holds(s) || mustLeave(now, s.Agent) {
		return nil
	}
	lease, err := d.pools.Leases().Get(ctx, agentapi.LeaseNamespace, d.view.LeaseName(s.Agent), client.Cached())
	if err != nil {
		return nil //nolint:nilerr // the unit controller decides
	}
	if why := outdatedAgent(s.Agent, agentapi.StateOf(lease), now, &before); why != "" {
		return fmt.Errorf("%s: upgrade that agent, or suspend the unit first", why)
	}
	return nil
}

// outdatedAgent returns why an agent with the given state would ignore a feature that is in now but not in before, or "". before may be
// nil.
func outdatedAgent(name string, state agentapi.State, now, before *agent.Needs) string {
	if lack := unitneeds.Lacks(state.Features, now, before); lack != "" {
		return name + " runs an earlier release, which " + lack
	}
	return ""
}

// ignoredTerm returns why a bound unit cannot stay with an agent that has the given state, or "".
func ignoredTerm(s *agent.UnitStatus, needs *agent.Needs, state agentapi.State) string {
	if len(devicesOf(s)) > 0 && !slices.Contains(state.Features, agentapi.DevicesFeature) {
		return s.Agent + " runs an earlier release, which does not tell a unit its devices"
	}
	return outdatedAgent(s.Agent, state, needs, nil)
}

// outdatedStart returns why the agent that reports a start would ignore the unit's needs, or "". An agent that was rolled back starts its
// units before the unit controller can take them away. Release 81e41234 has no features, and is recognized by the lack of a process.
func (d *declared) outdatedStart(ctx context.Context, s *agent.UnitStatus, needs *agent.Needs) string {
	if unitstatus.Extended(s).Process == "" {
		return ignoredTerm(s, needs, agentapi.State{})
	}
	if unitneeds.Lacks(nil, needs, nil) == "" {
		return ""
	}
	lease, err := d.pools.Leases().Get(ctx, agentapi.LeaseNamespace, d.view.LeaseName(s.Agent), client.Cached())
	if err != nil || !fleet.Live(lease) { // the unit controller decides
		return ""
	}
	return outdatedAgent(s.Agent, agentapi.StateOf(lease), needs, nil)
}

// checkBinding fails if a member, or an agent with the given state, would ignore a part of a new binding.
func (d *declared) checkBinding(b *unitstatus.Bind, state agentapi.State) error {
	if err := checkFeatures(b.Needs, nil, d.pools.checkLevel); err != nil {
		return err
	}
	if why := outdatedAgent(b.Agent, state, b.Needs, nil); why != "" {
		return errors.New(why)
	}
	if b.Predecessor != "" {
		return d.pools.checkMembers()
	}
	return nil
}

// featurePlugins returns the scheduler plugins that hold back units for their timeouts, retries and devices.
func (p *pool) featurePlugins() []scheduler.Plugin {
	return []scheduler.Plugin{p.newFeatureFilter(), retryScore{p}, wakeScore{p}}
}

// declaredOf returns the declaration of a unit of the pool's scheduler.
func (p *pool) declaredOf(u *scheduler.Unit) *declared {
	if len(p.kinds) == 1 {
		return p.kinds[0].declared
	}
	return p.kindOf(u.Kind().Is).declared
}

// featureFilter keeps a unit off the agents that would ignore its needs, and off all agents while a member would. The API rejects such a
// unit, unless it is written through that member. Likewise, it keeps units from named devices whose IDs an agent or a member would drop.
type featureFilter struct {
	pool       *pool
	checkLevel func(agentapi.Level) error
	holding    chan struct{} // has a value after a member was found to hold back units
	awaited    syncmap.Map   // the levels that they wait for
	changed    func()
	current    string // the features of an agent of this release
}

// memberPollInterval is how often featureFilter looks for the end of an upgrade that it waits for.
const memberPollInterval = time.Second

func (p *pool) newFeatureFilter() *featureFilter {
	return &featureFilter{
		pool: p, checkLevel: p.pools.checkLevel, holding: make(chan struct{}, 1), current: strings.Join(agentapi.Features(), ","),
	}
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
		if !rungroup.Sleep(ctx, memberPollInterval) {
			return nil
		}
		f.awaited.Range(func(level, _ any) bool {
			if f.watchMembers(level.(agentapi.Level)) == nil {
				f.awaited.Delete(level)
				f.changed()
			}
			return true
		})
	}
}

func (f *featureFilter) needs(u *scheduler.Unit) *agent.Needs {
	needs, _ := f.pool.declaredOf(u).needs(u.Object) // the scheduler reports a panic
	return &needs
}

// watchMembers is like checkLevel, and makes Run report when the returned error no longer applies.
func (f *featureFilter) watchMembers(level agentapi.Level) error {
	err := f.checkLevel(level)
	if err != nil {
		f.awaited.Store(level, true)
		rungroup.Notify(f.holding)
	}
	return err
}

// PreFilter implements scheduler.PreFilter.
func (f *featureFilter) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	needs, run := f.needs(c.Unit), f.lastRun(c.Unit)
	run.Withhold(needs, func(*unitneeds.Feature) bool { return true }) // Filter checks these, for the agents on which they apply
	if err := checkFeatures(needs, nil, f.watchMembers); err != nil {
		return scheduler.RejectForGood("%v", err)
	}
	return nil
}

func (f *featureFilter) lastRun(u *scheduler.Unit) *unitneeds.LastRun {
	return new(unitneeds.LastRunOf(f.pool.declaredOf(u).status(u.Object)))
}

// checkTarget rejects an agent that lacks a feature, or on which a unit would need one that a member lacks.
func (f *featureFilter) checkTarget(u *scheduler.Unit, t *scheduler.Target) *scheduler.Verdict {
	d, annotations := f.pool.declaredOf(u), t.Object.GetAnnotations()
	s := d.status(u.Object)
	// This avoids a call of Needs for most units.
	if s.Starts == 0 && strings.HasPrefix(annotations[agentapi.FeaturesAnnotation], f.current) {
		return nil
	}
	needs, reported := f.needs(u), agentapi.FeaturesOf(annotations)
	uncheckedByPreFilter := f.lastRun(u).MayWithhold(needs)
	d.withhold(s, needs, t.Name, func() []string { return reported })
	if lack := unitneeds.Lacks(reported, needs, nil); lack != "" {
		return scheduler.RejectForGood("node(s) ran an earlier release, which %s", lack)
	}
	if uncheckedByPreFilter {
		if err := checkFeatures(needs, nil, f.watchMembers); err != nil {
			return scheduler.RejectForGood("node(s) could not take the unit yet: %v", err)
		}
	}
	return nil
}

// Filter implements scheduler.Filter.
func (f *featureFilter) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if verdict := f.checkTarget(c.Unit, t); verdict != nil {
		return verdict
	}
	annotations := t.Object.GetAnnotations()
	switch {
	case fleet.Ephemeral(t.Object) && lastingdata.NeedsLastingAgent(f.pool.declaredOf(c.Unit).status(c.Unit.Object)):
		return scheduler.RejectForGood("node(s) were ephemeral, and keep no data of a set")
	case !needsDevices(c.Unit, t):
		return nil
	case !agentapi.HasFeature(annotations, agentapi.DevicesFeature):
		return scheduler.RejectForGood("node(s) needed an upgrade to support named devices")
	}
	if err := f.watchMembers(agentapi.UnitTermsLevel); err != nil {
		return scheduler.RejectForGood("node(s) had named devices, which the control plane does not support yet: %v", err)
	}
	return nil
}

// Group implements scheduler.Grouper. The requests also matter, and are in the grouping of resourceFit.
func (f *featureFilter) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	needs := f.needs(u)
	key := strconv.FormatUint(unitneeds.FeatureSet(needs), 16)
	if run := f.lastRun(u); run.MayWithhold(needs) {
		key += fmt.Sprint(", after ", *run, checkFeatures(needs, nil, f.watchMembers))
	}
	if lastingdata.NeedsLastingAgent(f.pool.declaredOf(u).status(u.Object)) {
		key += ", member"
	}
	if f.pool.devices.offered.Load() && f.watchMembers(agentapi.UnitTermsLevel) != nil {
		key += ", awaits members"
	}
	return scheduler.Grouping{Unit: key}, true
}

// Requeue implements scheduler.Requeuer.
func (*featureFilter) Requeue(_ *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.TargetAdded || e.Kind == scheduler.TargetChanged
}
