package agents

import (
	"cmp"
	"time"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/scheduler"
)

// admitCordon maintains agentapi.CordonedSinceAnnotation.
func (p *Pools) admitCordon(r *admission.Request) error {
	if r.Object == nil || !p.targetsAgent(r) {
		return nil
	}
	var since string
	if agentapi.Cordoned(r.Object) {
		if r.Old != nil && agentapi.Cordoned(r.Old) {
			since = r.Old.GetAnnotations()[agentapi.CordonedSinceAnnotation]
		}
		since = cmp.Or(since, time.Now().UTC().Format(time.RFC3339))
	}
	r.Object.SetAnnotations(fleet.With(r.Object.GetAnnotations(), agentapi.CordonedSinceAnnotation, since))
	return nil
}

// targetsAgent reports whether a request is for an agent's object, and not for a subresource.
func (p *Pools) targetsAgent(r *admission.Request) bool {
	return r.Subresource == "" && !r.Kind.Namespaced && p.Has(r.Kind)
}

// noteCordon records whether an agent that the scheduler reads is cordoned.
func (p *pool) noteCordon(obj kind.Instance) {
	if agentapi.Cordoned(obj) {
		p.cordoned.Store(obj.GetName(), true)
	} else {
		p.cordoned.Delete(obj.GetName())
	}
}

// cordons is the scheduler plugin that restricts a cordoned agent to the units that belong there. Such units lose their binding whenever
// they sleep, are retried or are replaced by their set, and must be able to return.
type cordons struct{ pool *pool }

// Name implements scheduler.Plugin.
func (cordons) Name() string { return "AgentCordon" }

// home returns the cordoned agent that a unit belongs to, or "". Units of other agents thus stay in one group.
func (p cordons) home(u *scheduler.Unit) (name string) {
	d := p.pool.declaredOf(u)
	switch s := d.status(u.Object); {
	case d.view.PerAgent(u.Object): // the other units may depend on it
		name = u.Object.GetAnnotations()[agentapi.AgentAnnotation]
	case s.Starts == 0 && d.createdAsleep(u.Object):
		name = u.Object.GetAnnotations()[agentapi.AsleepAnnotation]
	case s.Data() != nil:
		name = s.Data().Agent
	case s.LastStop() != nil:
		name = s.LastStop().Agent
	default:
		return ""
	}
	if _, cordoned := p.pool.cordoned.Load(name); !cordoned {
		return ""
	}
	return name
}

// Filter implements scheduler.Filter.
func (p cordons) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if agentapi.Cordoned(t.Object) && p.home(c.Unit) != t.Name {
		return scheduler.RejectForGood("node(s) were cordoned")
	}
	return nil
}

// Weight implements scheduler.Weigher. Only wakeScore outweighs it.
func (cordons) Weight() int64 { return 50 }

// Score implements scheduler.Score. A unit that loses nothing by moving returns only if no other agent takes it.
func (p cordons) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	if home := p.home(c.Unit); home != "" && home != t.Name {
		return scheduler.MaxScore
	}
	return 0
}

// Group implements scheduler.Grouper.
func (p cordons) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{Unit: p.home(u)}, true
}

// Requeue implements scheduler.Requeuer.
func (cordons) Requeue(u *scheduler.Unit, e scheduler.Event) bool { return readyFilter{}.Requeue(u, e) }
