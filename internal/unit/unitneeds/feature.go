package unitneeds

import (
	"slices"

	"github.com/keelson-dev/keelson/agent"
)

// Feature is a part of agent.Needs that an agent enforces from the status of a binding. A new release of the application can add it to a
// unit that already runs.
type Feature struct {
	// Name completes "it needs".
	Name string

	needed  func(*agent.Needs) bool
	applied func(*agent.ExtendedStatus) bool // a binding has the feature

	partial func(*agent.Needs, *agent.ExtendedStatus) bool // it has the feature, but not wherever it is needed; may be nil
}

// Unapplied returns the features of needs that the status of a bound unit does not show.
func Unapplied(needs *agent.Needs, s *agent.UnitStatus) (all []Feature) {
	for i := range table {
		f := &table[i].Feature
		if f.needed == nil || !f.needed(needs) {
			continue
		}
		lacks := s.Keelson == nil || !f.applied(s.Keelson)
		if lacks || (f.partial != nil && f.partial(needs, s.Keelson)) {
			all = append(all, *f)
		}
	}
	return all
}

// GainsFeature reports whether now has a feature that before lacks.
func GainsFeature(now, before *agent.Needs) bool {
	return slices.ContainsFunc(table[:], func(row need) bool { return row.needed != nil && row.needed(now) && !row.needed(before) })
}

func extended(s *agent.UnitStatus) agent.ExtendedStatus {
	if s.Keelson == nil {
		return agent.ExtendedStatus{}
	}
	return *s.Keelson
}
