package unitset

import (
	"cmp"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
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
func (a *actions) keepAwake() {
	chosen := a.chooseAwake()
	for _, m := range filter(a.members, (*member).stays) {
		switch wanted := chosen[m] && m.sleepy; {
		case wanted && !m.keptAwake():
			a.edits = append(a.edits, edit{member: m, awake: true})
		case !wanted && m.keptAwake():
			a.edits = append(a.edits, edit{member: m, drop: agentapi.AwakeAnnotation})
		}
	}
}

func (m *member) keptAwake() bool { return agentapi.KeptAwake(m.unit) }

// chooseAwake returns the units that are to be awake. It keeps its earlier choice among those that are equally suited.
func (a *assessment) chooseAwake() map[*member]bool {
	wanted := a.set.Spec.MinAwake
	if wanted == 0 {
		return nil
	}

	candidates := filter(a.members, func(m *member) bool {
		return m.stays() && !m.claimed() && !m.offline() && m.class != suspended
	})
	rank := make(map[*member]wakefulness, len(candidates))
	for _, m := range candidates {
		rank[m] = a.wakefulnessOf(m)
	}

	// A sleeper stands in for a unit that fails. The cause may be common to all, so that happens only once for each place.
	if failing := filter(candidates, func(m *member) bool { return rank[m] == failsToServe }); int32(len(failing)) > wanted {
		for _, m := range failing {
			rank[m] = aboutToServe
		}
	}

	newcomer := func(m *member) int { return slices.Index([]bool{m.keptAwake(), true}, true) }
	slices.Reverse(candidates) // they were in the order of removal
	slices.SortStableFunc(candidates, func(x, y *member) int {
		return cmp.Or(cmp.Compare(rank[x], rank[y]), cmp.Compare(newcomer(x), newcomer(y)))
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

func (a *assessment) wakefulnessOf(m *member) wakefulness {
	switch outgoing := a.outgoing(m); {
	case m.available() && !outgoing:
		return servesAndStays
	case m.available():
		return servesForNow
	case m.ready():
		return servesOnTrial
	case m.sleeps() && !outgoing:
		return sleepsAndStays
	case m.sleeps():
		return sleepsForNow
	case a.untried && a.updated(m):
		return untested
	case m.crashed(), m.status.Agent == "" && m.pinned && a.unplaceable(m):
		return failsToServe
	case m.status.Agent == "", m.class == stoppingToSleep, m.restarting: // no other unit would find an agent sooner
		return aboutToServe
	case a.within(cmp.Or(m.status.StartedAt, m.status.QueuedAt, m.createdAt()), shortOutage):
		return aboutToServe
	}
	return failsToServe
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
