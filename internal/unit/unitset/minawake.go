package unitset

import (
	"cmp"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

// wakefulness is how well a unit is suited to stay awake for its set. The best comes first.
type wakefulness int

const (
	servesAndStays wakefulness = iota
	servesForNow               // a rollout or a drain will replace it
	servesOnTrial              // it is ready, but not yet available
	aboutToServe
	sleepsAndStays
	sleepsForNow
	failsToServe
	untested // it is starting with a template that may never work
)

// keepAwake gives agentapi.AwakeAnnotation to as many units as SetSpec.MinAwake asks for, and takes it from the others. It runs after the
// policy, so that it passes over the units that the plan removes.
func (p *plan) keepAwake() {
	chosen := p.chooseAwake()
	for _, m := range filter(p.members, func(m *member) bool { return m.active() && !m.removed }) {
		switch wanted := chosen[m] && m.sleepy; {
		case wanted && !m.keptAwake():
			p.edits = append(p.edits, edit{member: m, awake: true})
		case !wanted && m.keptAwake():
			p.edits = append(p.edits, edit{member: m, drop: agentapi.AwakeAnnotation})
		}
	}
}

func (m *member) keptAwake() bool { return agentapi.KeptAwake(m.unit) }

// chooseAwake returns the units that are to be awake. It keeps its earlier choice among those that are equally suited.
func (p *plan) chooseAwake() map[*member]bool {
	wanted := p.set.Spec.MinAwake
	if wanted == 0 {
		return nil
	}
	candidates := filter(p.members, func(m *member) bool {
		return m.active() && !m.removed && !m.claimed() && !m.offline() && (!m.suspended || m.asleep())
	})
	rank := make(map[*member]wakefulness, len(candidates))
	for _, m := range candidates {
		rank[m] = p.wakefulnessOf(m)
	}
	// A sleeper stands in for a unit that fails. The cause may be common to all, so that happens only once for each place.
	if failing := filter(candidates, func(m *member) bool { return rank[m] == failsToServe }); int32(len(failing)) > wanted {
		for _, m := range failing {
			rank[m] = aboutToServe
		}
	}
	newcomer := func(m *member) int { return slices.Index([]bool{m.keptAwake(), true}, true) }
	slices.Reverse(candidates) // they were in the order of removal
	slices.SortStableFunc(candidates, func(a, b *member) int {
		return cmp.Or(cmp.Compare(rank[a], rank[b]), cmp.Compare(newcomer(a), newcomer(b)))
	})
	chosen := map[*member]bool{}
	for _, m := range candidates[:min(int(wanted), len(candidates))] {
		chosen[m] = true
	}
	// A successor could otherwise fall asleep just before it is available, and its predecessor would go all the same.
	if slices.ContainsFunc(candidates, func(m *member) bool { return chosen[m] && rank[m] == servesForNow }) {
		for _, m := range candidates {
			chosen[m] = chosen[m] || rank[m] == servesOnTrial
		}
	}
	return chosen
}

func (p *plan) wakefulnessOf(m *member) wakefulness {
	outgoing := m.departure != stays || p.outdated(m)
	switch {
	case p.available(m) && !outgoing:
		return servesAndStays
	case p.available(m):
		return servesForNow
	case m.ready():
		return servesOnTrial
	case m.asleep() && !outgoing:
		return sleepsAndStays
	case m.asleep():
		return sleepsForNow
	case p.untried && p.updated(m):
		return untested
	case m.crashed(), m.status.Agent == "" && m.pinned && p.unplaceable(m):
		return failsToServe
	case m.status.Agent == "", m.settling, m.restarting: // no other unit would find an agent sooner
		return aboutToServe
	}
	left := remaining(cmp.Or(m.status.StartedAt, m.status.QueuedAt, new(m.unit.GetCreationTimestamp())), shortOutage, p.now)
	if p.wake(left); left == 0 {
		return failsToServe
	}
	return aboutToServe
}

// validateMinAwake accepts more than the set's replicas, or the set could not be scaled down.
func validateMinAwake(set *set, path *field.Path) field.ErrorList {
	switch n := set.Spec.MinAwake; {
	case n < 0 || n > maxReplicas:
		return field.ErrorList{field.Invalid(path, n, fmt.Sprintf("must be from 0 to %d", maxReplicas))}
	case n > 0 && set.Spec.Completions != nil:
		return field.ErrorList{field.Forbidden(path, "an array runs each index once: omit this field, or completions")}
	}
	return nil
}
