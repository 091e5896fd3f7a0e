package unitset

import (
	"slices"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// isWholeGang reports whether the removal of one unit fails the others. The templates count too, since the set has no unit between
// its old gang and the new one.
func (a *assessment) isWholeGang() bool {
	return a.wholeGang || slices.ContainsFunc(a.members, func(m *member) bool { return m.wholeGang && !m.status.Ended() })
}

// keepGangWhole completes the plan of a whole gang, which is replaced all at once. A rollout in steps would never end: each removal fails
// the updated units too, and the set refills with the stable template.
func (r *replicas) keepGangWhole() {
	// A gang can lose a member without failing, as by a success. The replacement of that member would start alone, so the others go first.
	active := filter(r.members, (*member).active)
	remnant := filter(active, func(m *member) bool { return m.wholeGang && m.inService() && !m.removed() && len(active) < m.gangSize })
	if len(r.creations) > 0 && !slices.ContainsFunc(remnant, func(m *member) bool { return m.busy }) {
		for _, m := range remnant {
			r.remove(m, forStray)
		}
	}

	if len(remnant) > 0 || slices.ContainsFunc(r.members, (*member).stops) { // the end of such a unit would fail the new ones
		r.creations = nil
	}
}

func (s *Sets) validateWholeGang(set *set, path *field.Path) (errs field.ErrorList) {
	if needs, _ := s.templateNeeds(set); !needs.WholeGang { // validateTemplate reports the error
		return nil
	}
	forbid := func(present bool, name string) {
		if present {
			errs = append(errs, field.Forbidden(path.Child(name), "the removal of one unit fails a whole gang: omit this field, or WholeGang"))
		}
	}
	forbid(set.Spec.MaxSurge != nil, "maxSurge")
	forbid(set.Spec.MaxUnavailable != nil, "maxUnavailable")
	forbid(set.Spec.Spare != nil, "spare")
	forbid(set.Spec.PerAgent, "perAgent")
	return errs
}
