package unitset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// budget is what a plan has left of the disruption budget.
type budget struct {
	counted int32 // the units that it counts, or with PerAgent their agents, even those that no longer match
	spare   int32 // how many of those may stop
	proving int32 // how many units that stay are protectedInProof
}

// openBudget is called once the units have been counted.
func (a *actions) openBudget() {
	spec, counted := &a.set.Spec, count(a.members, (*member).inBudget)
	if spec.PerAgent {
		counted = a.countAgents(func(host machine, m *member) bool {
			return m.available() || (m.class == asleep && !host.evacuated) // a unit cannot wake there
		})
	}
	minimum := minAvailable(spec.MinAvailable, a.status.DesiredReplicas, spec.PerAgent)
	a.budget = budget{counted: counted, spare: counted - minimum, proving: count(a.members, a.protectedInProof)}
}

// take charges the stop of a unit, or returns false if the budget needs it. A unit that is asleep may always go, since it serves nothing.
func (b *budget) take(m *member, protectedInProof bool) bool {
	switch {
	case m.available() && b.spare <= 0, protectedInProof && b.spare+b.proving <= 0:
		return false
	case m.inBudget():
		b.spare--
	case protectedInProof:
		b.proving--
	}
	return true
}

// minAvailable resolves a disruption budget. It never keeps a set from being scaled down. With perAgent, a number is not limited to the
// size of the set, which drains and mistyped selectors reduce.
func minAvailable(budget *intstr.IntOrString, desired int32, perAgent bool) int32 {
	minimum := int32(rollout.Share(budget, int(desired)))
	if perAgent {
		return minimum
	}
	return min(minimum, desired)
}

// Disruptions returns how many available units a set's budget allows to stop, according to its status. limited is false if it has no
// budget.
func Disruptions(obj kind.Instance) (allowed int32, limited bool) {
	budget := *fieldOf[*intstr.IntOrString](obj, "Spec", "MinAvailable")
	minimum := minAvailable(budget, desiredOf(obj), IsPerAgent(obj))
	if IsOrdered(obj) { // it loses only one member at a time
		minimum = max(minimum, desiredOf(obj)-1)
	}
	return max(0, countOf(obj, "AvailableReplicas")-minimum), minimum > 0
}

// Disrupt calls stop if the budget of a unit's set allows the unit to stop, and returns an error otherwise. Nothing else spends that budget
// meanwhile. The unit must be one that the sets control. It may become ready meanwhile, so stop must check the version that it changes.
func (s *Sets) Disrupt(ctx context.Context, c client.Client, unit kind.Instance, stop func(check func(kind.Instance) error) error) error {
	anyVersion := func(kind.Instance) error { return nil }
	key := setOf(unit)
	unlock, err := s.lock(ctx, key)
	if err != nil {
		return err
	}
	defer unlock()
	snap, err := s.survey(ctx, c, unit)
	if apierrors.IsNotFound(err) {
		return stop(anyVersion)
	} else if err != nil {
		return err
	}
	stopping := snap.memberOf(unit)
	if stopping == nil {
		return stop(anyVersion)
	}
	spec, desired := &snap.set.Spec, snap.set.Status.DesiredReplicas
	counts := func(m *member) bool {
		bothInProof := snap.protectedInProof(stopping) && snap.protectedInProof(m) // as in budget.take
		return (m.available() || bothInProof) && m.standsInFor(stopping)
	}
	available := snap.countPlaces(counts)
	left := snap.countPlaces(func(m *member) bool { return m != stopping && counts(m) })
	switch minimum := minAvailable(spec.MinAvailable, desired, spec.PerAgent); {
	case left == available:
	case left < minimum:
		const format = "%s %s has %d available units%s, and its minAvailable is %d"
		return fmt.Errorf(format, s.cfg.Kind.Name, key.Name, available, snap.discounted(stopping), minimum)
	case spec.Ordered && left < desired-1:
		const format = "%s %s is ordered, and another of its members is unavailable%s"
		return fmt.Errorf(format, s.cfg.Kind.Name, key.Name, snap.discounted(stopping))
	}
	return stop(func(now kind.Instance) error {
		if s.unitStatus(now).Available() && !stopping.status.Available() {
			return errors.New("it has become ready")
		}
		return nil
	})
}

// survey reads from the server the state that decides whether the set of a unit can spare that unit.
func (s *Sets) survey(ctx context.Context, c client.Client, unit kind.Instance) (*snapshot, error) {
	set, units, err := s.Load(ctx, c, setOf(unit), unit)
	if err != nil {
		return nil, err
	}
	snap := &snapshot{set: set, setKind: s.cfg.Kind.Singular, now: time.Now()}
	for _, other := range units {
		m := &member{
			unit: other, status: s.unitStatus(other), hash: other.GetLabels()[agentapi.RevisionLabel],
			proof: agentapi.ProofOf(other), confirmed: s.confirmed(other),
		}
		m.agent = cmp.Or(m.status.Agent, other.GetAnnotations()[agentapi.AgentAnnotation])          // it may be asleep
		m.restarting = other.GetUID() != unit.GetUID() && unitstatus.AwaitsRestart(other, m.status) // an old agent may ignore the request
		m.class = classOf(m)
		snap.members = append(snap.members, m)
	}
	// A client only predicts, and need not be allowed to read agents.
	if observeHealth, ok := s.observer.Load().(func(*snapshot)); ok && mayRollOut(set) {
		observeHealth(snap)
	}
	newAssessment(snap).classifyReady()
	return snap, nil
}

// memberOf returns nil for a unit that has ended or been deleted.
func (s *snapshot) memberOf(unit kind.Instance) *member {
	return find(s.members, func(m *member) bool { return m.unit.GetUID() == unit.GetUID() })
}

// discounted returns a remark about a unit that works but does not allow another to stop, or "".
func (s *snapshot) discounted(stopping *member) string {
	if m := find(s.members, func(m *member) bool { return m.works() && !m.standsInFor(stopping) }); m != nil {
		return fmt.Sprintf(" (%s does not count, because its template fails requests: %s)", m.name(), s.adviseUndo())
	}
	return ""
}

// Load reads a set from the server, with those of its units that have neither ended nor been deleted.
func (s *Sets) Load(ctx context.Context, c client.Client, key controller.Key, known ...kind.Instance) (*set, []kind.Instance, error) {
	obj, units, err := s.read(ctx, c, key, known)
	if err != nil {
		return nil, nil, err
	}
	set, err := decode(obj)
	set.Status.DesiredReplicas = desiredOf(obj)
	gone := func(unit kind.Instance) bool { return unit.GetDeletionTimestamp() != nil || s.unitStatus(unit).Ended() }
	return set, slices.DeleteFunc(units, gone), err
}

// countPlaces counts the members that match. With PerAgent, an agent counts once.
func (s *snapshot) countPlaces(match func(*member) bool) int32 {
	if !s.set.Spec.PerAgent {
		return count(s.members, match)
	}
	agents := map[string]bool{}
	for _, m := range filter(s.members, match) {
		agents[m.agent] = true
	}
	return int32(len(agents))
}

// countAgents counts the online agents of a set with PerAgent that have a member which matches.
func (s *snapshot) countAgents(match func(machine, *member) bool) int32 {
	hosts := make(map[string]machine, len(s.machines))
	for _, host := range s.machines {
		hosts[host.name] = host
	}
	return s.countPlaces(func(m *member) bool { return hosts[m.agent].online && match(hosts[m.agent], m) })
}
