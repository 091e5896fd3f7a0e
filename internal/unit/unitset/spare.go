package unitset

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

const defaultScaleDownSeconds = 60

func spareOf(obj kind.Instance) *agent.Spare { return *fieldOf[*agent.Spare](obj, "Spec", "Spare") }

func (s *Sets) reviewPeers(obj, old kind.Instance) []string {
	exposes := func(set kind.Instance) bool { return set != nil && spareOf(set) != nil && s.TemplateNeeds(set).Peers }
	if !exposes(obj) || exposes(old) {
		return nil
	}
	return []string{"the template has Peers, so each unit can read what claims write to the others: let only one tenant claim from this set"}
}

// taken reports whether a unit has a place in its set, but is not a spare.
func (m *member) taken() bool { return m.active() && (m.busy || m.status.AgentLost) }

// sizeFor returns how many units a set wants while some are taken.
func sizeFor(spare *agent.Spare, taken int32) int32 {
	n, _ := parseAmount(&spare.Units)
	idle := int64(n)
	if spare.Units.Type == intstr.String {
		rest := max(1, 100-idle)
		idle = (int64(taken)*idle + rest - 1) / rest
	}
	return int32(min(max(int64(taken)+max(1, idle), int64(spare.Min)), int64(spare.Max)))
}

// sizeBySpare turns a set with Spare into one with the replicas and limits that it has for now, which planReplicas then plans.
func (p *plan) sizeBySpare() {
	spare := p.set.Spec.Spare
	if spare == nil {
		p.status.SurplusSince = nil
		return
	}
	taken := count(p.members, (*member).taken)
	size := p.delayScaleDown(sizeFor(spare, taken))

	// A percentage of all units could cover every idle one, and a rollout replaces no others.
	limits := rollout.Resolve(max(1, size-taken), p.set.Spec.MaxSurge, p.set.Spec.MaxUnavailable)
	released := count(p.members, func(m *member) bool { return m.busy && m.terminating() }) // no spare has to wait until these have stopped

	// Any unit can be claimed, on any member of the control plane. So only the number of units can keep the claims within the maximum.
	surge := min(limits.Surge+released, spare.Max-size)
	if surge == 0 {
		limits.Unavailable = max(1, limits.Unavailable)
	}

	p.set = new(*p.set)
	p.set.Spec.Replicas = &size
	p.set.Spec.MaxSurge, p.set.Spec.MaxUnavailable = new(intstr.FromInt32(surge)), new(intstr.FromInt32(limits.Unavailable))
}

// delayScaleDown returns the wanted size, or that of the present units until they have been too many for long enough. It never causes
// a creation, and does not delay an edit of the set.
func (p *plan) delayScaleDown(wanted int32) int32 {
	spare, s := p.set.Spec.Spare, &p.status
	present := min(count(p.members, (*member).active), spare.Max)
	if slices.ContainsFunc(p.members, func(m *member) bool { return m.active() && (!p.updated(m) || m.departure != stays) }) {
		present = min(present, p.set.Status.DesiredReplicas) // the others are a surge
	}
	if present <= wanted || p.set.Status.ObservedGeneration != p.set.Generation {
		s.SurplusSince = nil
		return wanted
	}
	s.SurplusSince = cmp.Or(s.SurplusSince, new(metav1.NewTime(p.now).Rfc3339Copy()))
	left := remaining(s.SurplusSince, seconds(cmp.Or(spare.ScaleDownSeconds, defaultScaleDownSeconds)), p.now)
	if left == 0 {
		return wanted
	}
	p.wake(left)
	return present
}

// trimToMax removes the units that are not busy while a set has more than Spare.Max, and returns the others.
func (p *plan) trimToMax(kept, outgoing []*member) (_, _ []*member) {
	if p.set.Spec.Spare == nil {
		return kept, outgoing
	}
	excess := int32(len(kept)+len(outgoing)) - p.set.Spec.Spare.Max
	for _, m := range p.members { // in the order of removal
		removable := excess > 0 && m.active() && !m.busy && !m.removed
		if removable {
			p.discard(m)
			excess--
		}
	}
	removed := func(m *member) bool { return m.removed }
	return slices.DeleteFunc(kept, removed), slices.DeleteFunc(outgoing, removed)
}

// busyBeyondSurge returns how many busy units that a rollout or drain waits for count against the size of a set with Spare. That size
// includes them, so their places would otherwise be kept for idle units, and the set could not shrink until they are gone.
func (p *plan) busyBeyondSurge(limits rollout.Limits) int32 {
	if p.set.Spec.Spare == nil {
		return 0
	}
	awaited := count(p.members, func(m *member) bool { return m.active() && m.busy && (m.departure != stays || p.outdated(m)) })
	return max(0, awaited-limits.Surge)
}

// provenInUse reports whether a set with Spare has given work to its current template. Under steady claims, it never has all its units.
func (p *plan) provenInUse() bool {
	return p.set.Spec.Spare != nil && slices.ContainsFunc(p.scope, func(m *member) bool { return m.busy && p.updated(m) && p.available(m) })
}

// refillsWithCurrent reports whether a set with Spare replaces the units that are taken from the template that it rolls out. Steady
// claims would otherwise keep it creating old units until its deadline.
func (p *plan) refillsWithCurrent() bool {
	return p.set.Spec.Spare != nil && !p.halted && p.hasPassed() && !slices.ContainsFunc(p.members, p.raisesDoubt)
}

// describeSpare returns what keeps a set from the number of idle units that it is to have, or "".
func (p *plan) describeSpare() string {
	spare := p.set.Spec.Spare
	if spare == nil {
		return ""
	}
	unlimited := *spare
	unlimited.Max++
	switch taken := count(p.members, (*member).taken); {
	case sizeFor(&unlimited, taken) > spare.Max:
		return fmt.Sprintf("; spare.max is %d, which leaves %d spare units", spare.Max, max(0, spare.Max-taken))
	case p.status.SurplusSince != nil:
		return "; it has more idle units than it needs, and removes them after spare.scaleDownSeconds"
	}
	return ""
}

// validateSpare checks SetSpec.Spare. old may be nil.
func validateSpare(set *set, old kind.Instance, path *field.Path) (errs field.ErrorList) {
	spec, spare := &set.Spec, set.Spec.Spare
	if spare == nil {
		// A client of release 81e41234 drops the field in any update, and replicas then gets its default.
		hadSpare := old != nil && spareOf(old) != nil
		if hadSpare && spec.Replicas != nil && *spec.Replicas == 1 {
			problem := "to remove it, set replicas to a number other than the default, 1; a client of an earlier release must use a patch"
			return field.ErrorList{field.Required(path.Child("spare"), problem)}
		}
		return nil
	}
	if spec.Replicas != nil {
		problem := "a set with spare sizes itself, and cannot be scaled: remove replicas, and use spare.min and spare.max"
		errs = append(errs, field.Forbidden(path.Child("replicas"), problem))
	}
	path = path.Child("spare")
	if spec.PerAgent || spec.Ordered || spec.Completions != nil {
		errs = append(errs, field.Forbidden(path, "cannot be combined with perAgent, ordered or completions"))
	}
	invalid := func(name string, value any, problem string) {
		errs = append(errs, field.Invalid(path.Child(name), value, problem))
	}
	switch n, _ := parseAmount(&spare.Units); {
	case n < 1 || (spare.Units.Type == intstr.String && n > 99):
		invalid("units", spare.Units.String(), `must be a number above 0, or a percentage from "1%" to "99%"`)
	case spare.Units.Type == intstr.Int && spare.Max > 0 && n > int(spare.Max):
		invalid("units", n, "must be at most spare.max")
	}
	if spare.Max < 1 || spare.Max > maxReplicas {
		invalid("max", spare.Max, fmt.Sprintf("must be from 1 to %d", maxReplicas))
	} else if spare.Min < 0 || spare.Min > spare.Max {
		invalid("min", spare.Min, "must be from 0 to spare.max")
	}
	if spare.ScaleDownSeconds < 0 {
		invalid("scaleDownSeconds", spare.ScaleDownSeconds, "must not be negative")
	}
	return errs
}
