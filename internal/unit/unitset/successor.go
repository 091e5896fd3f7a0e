package unitset

import (
	"cmp"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// A rollout that has to stop a unit before its successor can start first has the successor prepared on the same agent, if that agent
// prepares units. The policies do not see such a successor until its predecessor stops. They choose the units to stop as they otherwise
// would, and replace postpones each stop until the successor is prepared. So no more units are prepared at a time than could be stopped,
// and the limits are those of the moment of the stop.

// extended returns a unit's ExtendedStatus, which is zero if it has none.
func (m *member) extended() agent.ExtendedStatus { return unitstatus.Extended(m.status) }

func (m *member) prepared() bool { return m.extended().Prepared }

// inService reports whether a unit has started on its agent, and has not been asked to stop. It may be waiting for a restart.
func (m *member) inService() bool {
	return !m.deleted && (m.is(unitstate.Started) || (m.is(unitstate.Bound) && m.status.StartedAt != nil))
}

// awaits returns the unit that must stop before this one can start, or "".
func (m *member) awaits() types.UID {
	if m.status.Agent == "" {
		return m.replaces.UID
	}
	return m.extended().Predecessor
}

// pairSuccessors takes the units that wait for a predecessor out of the members, and removes those that are of no use.
func (p *plan) pairSuccessors() {
	unstarted := filter(p.members, func(m *member) bool {
		return m.active() && m.status.Starts == 0 && cmp.Or(m.awaits(), m.replaces.UID) != ""
	})
	if len(unstarted) == 0 {
		return
	}
	serving := map[types.UID]*member{}
	for _, m := range filter(p.members, (*member).inService) {
		serving[m.unit.GetUID()] = m
	}
	hidden := map[*member]bool{}
	for _, m := range slices.Backward(unstarted) { // the bound ones first
		switch old, bound := serving[m.awaits()], m.status.Agent != ""; {
		case p.canSucceed(m, old) && (bound || old.site.open):
			old.successor = m
			p.successors = append(p.successors, m)
		case old != nil, !bound: // without its predecessor, the scheduler does not place it
			p.stop(m)
		case !m.prepared() && (p.halted || m.crashed()): // it has lost its predecessor, whose place may be due to the stable template
			p.stop(m)
		default: // it is about to start
			continue
		}
		hidden[m] = true
	}
	p.members = filter(p.members, func(m *member) bool { return !hidden[m] })
}

func (p *plan) canSucceed(m, old *member) bool {
	return old != nil && old.successor == nil && p.updated(m) && p.canPrepareBeside(old)
}

// canPrepareBeside reports whether the agent of an old unit could prepare its successor, now or when it takes units again.
func (p *plan) canPrepareBeside(m *member) bool {
	return m.site.matches && m.departure == stays && m.inService() && !p.updated(m) && !p.sharesData
}

// replace is stop for a unit that has to free capacity for its successor. It also returns true if the unit is to stop once its successor is
// prepared, so that it takes up the limits of the rollout meanwhile.
func (p *plan) replace(m *member) bool {
	if p.lacksAgents(m) {
		return false
	}
	if !p.awaitsPreparation(m) {
		return p.stop(m)
	}
	if !p.spend(m) {
		return false
	}
	if m.successor == nil && m.site.open {
		replaces := agentapi.Predecessor{Agent: m.status.Agent, UID: m.unit.GetUID()}
		p.addLike(1, creation{revision: p.current, agent: m.agent, replaces: replaces})
	}
	return true
}

// awaitsPreparation reports whether a unit keeps running for now, because its successor is being prepared or could be.
func (p *plan) awaitsPreparation(m *member) bool {
	switch next := m.successor; {
	case !p.canPrepareBeside(m) || (next == nil && p.mixedVersions):
		return false
	case !m.site.online: // a broken link or a restart of its agent must not be what stops it
		return true
	case next == nil:
		return m.site.open && !p.writesRejected()
	case next.status.Agent != "":
		return !next.prepared()
	default:
		return !p.unplaceable(next)
	}
}

// unplaceable reports whether a waiting unit has had its time to find an agent. The back-off of a retry does not count.
func (p *plan) unplaceable(m *member) bool {
	return !unitstatus.AwaitsRetry(m.status) && p.overdue(cmp.Or(m.status.QueuedAt, new(m.unit.GetCreationTimestamp())))
}

// writesRejected reports whether the API has rejected the set's writes for longer than placementPatience.
func (p *plan) writesRejected() bool {
	c := meta.FindStatusCondition(p.set.Status.Conditions, agentapi.ReplicaFailure)
	return c != nil && c.ObservedGeneration == p.set.Generation && p.overdue(&c.LastTransitionTime)
}

// byPreparation sorts first the units whose successors are furthest, so that a rollout completes what it has begun. Either may be nil.
func byPreparation(a, b *member) int {
	rank := func(m *member) int {
		switch {
		case m == nil || m.successor == nil:
			return 2
		case m.successor.prepared():
			return 0
		}
		return 1
	}
	return cmp.Compare(rank(a), rank(b))
}

// describePreparation returns what keeps a successor from being prepared, or "".
func describePreparation(successors []*member) string {
	for _, m := range successors {
		switch stop := m.status.LastStop(); {
		case m.prepared() || m.crashed(): // which describe reports
		case stop != nil && stop.Reason == unitstate.ReasonPrepareFailed: // it is being tried again
			return fmt.Sprintf("; %s failed on %s: %s", m.unit.GetName(), stop.Agent, abbreviate(stop.Message))
		case m.is(unitstate.Preparing):
			return fmt.Sprintf("; %s is being prepared on %s: %s", m.unit.GetName(), m.status.Agent, abbreviate(m.status.Message))
		}
	}
	return ""
}

// observeSites tells the units of a snapshot whether their agents could prepare a unit of the template of goal.
func (r *reconciler) observeSites(snap *snapshot, goal *set) {
	feature := agentapi.PrepareFeature(r.cfg.Units.String())
	var needs *agent.Needs
	sites := map[string]machine{}
	for _, m := range filter(snap.members, (*member).inService) {
		var known bool
		if m.site, known = sites[m.status.Agent]; known {
			continue
		}
		obj, exists := r.agents.Get("", m.status.Agent)
		if !exists || !agentapi.HasFeature(obj.GetAnnotations(), feature) {
			continue
		}
		if needs == nil {
			template, err := r.templateNeeds(goal)
			if err != nil || template.Suspended || template.Gang != "" { // the scheduler would not place such a unit, or not by itself
				return
			}
			needs, snap.mixedVersions = &template, r.pool.CheckMembers() != nil
		}
		if offer, _ := r.cfg.Offer(obj); matching.Fits(&offer, needs.Resources, nil) { // the scheduler considers the other units
			h := r.hostOf(obj)
			m.site = h.machine(needs)
			m.site.open = m.site.open && (snap.set.Spec.PerAgent || !h.cordoned)
			m.site.online = m.site.online && !restarts(obj) // it is about to be offline
		}
		sites[m.status.Agent] = m.site
	}
}

func restarts(obj kind.Instance) bool {
	return draining(obj) && agentapi.DrainingReason(obj.GetAnnotations()[agentapi.DrainingReasonAnnotation]) == agentapi.Restarting
}
