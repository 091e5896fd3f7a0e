package unitset

import (
	"slices"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// isWholeGang reports whether the removal of one unit fails the others. Ended units count until another template is stable.
func (p *plan) isWholeGang() bool {
	return slices.ContainsFunc(p.members, func(m *member) bool { return m.wholeGang && (!m.status.Ended() || m.hash == p.stable.Hash) })
}

// planWholeGang is planReplicas with the strategy Recreate of Deployments. A rollout in steps would never end: each removal fails the
// updated units too, and the set refills with the stable template.
func (p *plan) planWholeGang() {
	p.planWithoutSurge()
	p.dissolveRemnant()
	if slices.ContainsFunc(p.members, func(m *member) bool { return m.terminating() || (m.removed && m.active()) }) {
		p.create = nil // the end of that unit would fail them
	}
}

// dissolveRemnant stops what is left of a gang that has lost a member without failing, as by a success. The replacement of that member
// would otherwise start alone.
func (p *plan) dissolveRemnant() {
	active := filter(p.members, (*member).active)
	remnant := filter(active, func(m *member) bool { return m.wholeGang && m.inService() && !m.removed && len(active) < m.gangSize })
	if len(p.create) == 0 || len(remnant) == 0 {
		return
	}
	p.create = nil
	if !slices.ContainsFunc(remnant, func(m *member) bool { return m.busy }) {
		for _, m := range remnant {
			p.discard(m)
		}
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
