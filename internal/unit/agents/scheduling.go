package agents

import (
	"errors"
	"reflect"

	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// SchedulerPlugins returns the plugins that the application's scheduler needs for targets of a kind.
func (p *Pools) SchedulerPlugins(targets *kind.Kind) []scheduler.Plugin {
	if !p.Has(targets) {
		return nil
	}
	return []scheduler.Plugin{readyFilter{}}
}

// NewSchedulers returns a scheduler for each pool with declared kinds, by the pool's resource.
func (p *Pools) NewSchedulers(c client.Client, log *zap.Logger, traces trace.TracerProvider) (map[string]*scheduler.Scheduler, error) {
	all := map[string]*scheduler.Scheduler{}
	for _, pool := range p.all {
		if len(pool.Runs) == 0 {
			continue
		}
		cfg := pool.schedulerConfig()
		cfg.Logger, cfg.TracerProvider = log, traces
		places := pool.newDataPlaces()
		s, err := scheduler.New(c, pool.plugins(places), cfg)
		if err != nil {
			return nil, err
		}
		pool.records.SetMoveTargets(&moveTargets{pool: pool, scheduler: s, places: places})
		pool.placing.Store(s)
		all[pool.resource] = s
	}
	return all, nil
}

// hold implements unitset.Pool.Hold.
func (p *pool) hold(unit kind.Instance) string {
	if s := p.placing.Load(); s != nil {
		return private.Of(s).Hold(unit)
	}
	return ""
}

// AddSchedulers registers the schedulers of NewSchedulers. Each starts once the informers of its pool's controllers have synced, because
// its plugins read what those have collected, such as the agents that were closed before a restart.
func (p *Pools) AddSchedulers(m *controller.Manager, schedulers map[string]*scheduler.Scheduler) error {
	var errs []error
	for _, pool := range p.all {
		if s := schedulers[pool.resource]; s != nil {
			errs = append(errs, m.Independently(func() error {
				pool.informers(m)
				m.Add(s)
				return pool.reportObstacles(m, s)
			}))
		}
	}
	return errors.Join(errs...)
}

// PoolOf returns the resource of the pool that declares a unit's kind, or "".
func (p *Pools) PoolOf(unit kind.Instance) (resource string) {
	if d := p.declaredFor(unit); d != nil {
		return d.resource
	}
	return ""
}

// declaredFor returns the declaration of a unit's kind, or nil.
func (p *Pools) declaredFor(unit kind.Instance) (found *declared) {
	for _, d := range p.declared {
		if reflect.TypeOf(unit) != d.Units.GoType() {
			continue
		}
		if found == nil || unit.GetObjectKind().GroupVersionKind() == d.Units.GroupVersionKind() { // kinds can share a Go type
			found = d
		}
	}
	return found
}

func (p *pool) plugins(places *dataPlaces) []scheduler.Plugin {
	closed, failures := p.failures.Plugins()
	return append([]scheduler.Plugin{
		readyFilter{pool: p}, cordons{p}, plugins.Taints{}, affinity{pool: p}, resourceFit{pool: p}, gangs{}, p.newPreemption(),
		closed, failures, spread{places}, siblingScore{p}, dataSpread{}, places, ephemeralFilter{p}, retryScore{p}, wakeScore{p},
	}, p.Stages...)
}

// readyFilter keeps units off agents that send no heartbeats, or would not run them.
type readyFilter struct {
	pool *pool // nil in the application's own scheduler
}

// Name implements scheduler.Plugin.
func (readyFilter) Name() string { return "AgentReady" }

// Filter implements scheduler.Filter.
func (f readyFilter) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	switch {
	case !agent.Ready(t.Object):
		return scheduler.RejectForGood("node(s) were not ready")
	case f.resumesOn(c.Unit) == t.Name && keepsUnits(t.Object) && matching.Runs(t.Object, c.Unit.Kind()):
		return nil
	case t.Object.GetAnnotations()[agentapi.ProblemAnnotation] == agentapi.OutdatedProblem:
		return scheduler.RejectForGood("node(s) ran an unsupported release, and needed an upgrade")
	case fleet.Draining(t.Object) && t.Object.GetAnnotations()[agentapi.ProblemAnnotation] != "":
		return scheduler.RejectForGood("node(s) had a problem with their disk or container runtime")
	case fleet.Draining(t.Object):
		return scheduler.RejectForGood("node(s) were draining")
	case f.pool == nil && agentapi.Cordoned(t.Object): // see cordons for the others
		return scheduler.RejectForGood("node(s) were cordoned")
	case f.pool == nil:
		return nil
	case t.Node.Spec.Unschedulable: // no toleration overrides this
		return scheduler.RejectForGood("node(s) were unschedulable")
	case !matching.Runs(t.Object, c.Unit.Kind()):
		return scheduler.RejectForGood("node(s) did not run %s", c.Unit.Kind().Plural)
	}
	return nil
}

// resumesOn returns the agent with the data of a unit for which unitstatus.ResumesAfterMove is true, or "".
func (f readyFilter) resumesOn(u *scheduler.Unit) string {
	if f.pool != nil {
		if s := f.pool.declaredOf(u).status(u.Object); unitstatus.ResumesAfterMove(s) {
			return s.Data().Agent
		}
	}
	return ""
}

// keepsUnits reports whether an agent's process is not about to exit. It may be drained or unhealthy.
func keepsUnits(obj kind.Instance) bool {
	unhealthy := obj.GetAnnotations()[agentapi.DrainingReasonAnnotation] == string(agentapi.Unhealthy)
	return unhealthy || obj.GetLabels()[agentapi.DrainingLabel] != "true"
}

// Group implements scheduler.Grouper.
func (f readyFilter) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{Unit: f.resumesOn(u)}, true
}

// Requeue implements scheduler.Requeuer.
func (readyFilter) Requeue(_ *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.TargetAdded || e.Kind == scheduler.TargetChanged
}

// declaredOf returns the declaration of a unit of the pool's scheduler.
func (p *pool) declaredOf(u *scheduler.Unit) *declared {
	if len(p.kinds) == 1 {
		return p.kinds[0].declared
	}
	return p.kindOf(u.Kind().Is).declared
}
