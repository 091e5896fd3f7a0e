package unitneeds

import (
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// LastRun is the set of features that a unit ran with on the agent that last started it. A new release of the application can declare a
// need that this agent lacks. The unit then does without it there, but never without a feature that it has had, or that a write of the unit
// has added.
//
// While the unit is bound to that agent, the copies of its needs in its status show its features. ExtendedStatus.Required holds the rest.
// Members of earlier releases drop that field, so it may be missing at any time.
type LastRun struct {
	// Agent is "" if the unit has never started.
	Agent string

	required featureSet
	ports    []string
	unknown  bool // the unit is not bound to Agent, and has no record
}

// In ExtendedStatus.Required, commas separate the names of features and ports.
const (
	portPrefix  = "port:"
	emptyRecord = "none"
)

// LastAgent returns the agent on which a unit runs or last ran. It returns "" if the unit has never started, or has ended.
func LastAgent(s *agent.UnitStatus) string {
	switch {
	case s.Starts == 0 || s.Ended():
		return ""
	case s.StartedAt != nil:
		return s.Agent
	case s.LastStop() != nil:
		return s.LastStop().Agent
	}
	return ""
}

func extended(s *agent.UnitStatus) agent.ExtendedStatus {
	if s.Keelson == nil {
		return agent.ExtendedStatus{}
	}
	return *s.Keelson
}

// LastRunOf reads a unit's status.
func LastRunOf(s *agent.UnitStatus) LastRun {
	run := LastRun{Agent: LastAgent(s)}
	if run.Agent == "" {
		return run
	}
	e := extended(s)
	for entry := range strings.SplitSeq(e.Required, ",") {
		if port, ok := strings.CutPrefix(entry, portPrefix); ok {
			run.ports = append(run.ports, port)
		} else if entry != "" {
			run.required |= selectFeatures(func(f *Feature) bool { return f.Agent == entry })
		}
	}
	switch {
	case s.Agent == run.Agent:
		run.required |= appliedTo(s)
		run.ports = portNames(e.Ports)
	case e.Required == "":
		// It may have had any feature that release 2ca0ad0b has. If its agent has given it up, it had a later one too.
		givenUp := s.Reason == unitstate.ReasonOutdated
		run.required = selectFeatures(func(f *Feature) bool { return givenUp || f.Level <= agentapi.UnitTermsLevel })
		run.unknown = true
	}
	return run
}

// MayWithhold reports whether the needs have a feature that the unit may do without.
func (r *LastRun) MayWithhold(needs *agent.Needs) bool { return r.optional(needs) != 0 }

func (r *LastRun) optional(needs *agent.Needs) featureSet {
	if r.Agent == "" {
		return 0
	}
	return neededBy(needs) &^ r.required
}

// Withhold removes from needs the features that the unit may do without and that are unavailable, and returns those.
func (r *LastRun) Withhold(needs *agent.Needs, unavailable func(*Feature) bool) []Feature {
	withheld := slices.DeleteFunc(r.optional(needs).list(), func(f Feature) bool { return !unavailable(&f) })
	if len(withheld) == 0 {
		return nil
	}
	declared := needs.Ports
	for _, f := range withheld {
		f.drop(needs)
	}
	// A private port that the unit did not have must not be published.
	needs.Ports = slices.DeleteFunc(slices.Clone(needs.Ports), func(p agent.Port) bool {
		return !r.unknown && !slices.Contains(r.ports, p.Name) && !slices.Contains(declared, p)
	})
	if !slices.ContainsFunc(needs.Ports, isTCP) { // nothing could wake it, or connect to it
		needs.SleepAfter, needs.DrainPeriod = 0, 0
	}
	return withheld
}

// Require records the features that a write has added to a unit's needs.
func (r *LastRun) Require(now, before *agent.Needs) { r.required |= neededBy(now) &^ neededBy(before) }

// Unknown reports whether the unit lacks the record of its last run.
func (r *LastRun) Unknown() bool { return r.unknown }

// Assume replaces a missing record: the unit counts as having run with all of its needs for which its agent reports a feature.
func (r *LastRun) Assume(needs *agent.Needs, reported []string) {
	r.required |= selectFeatures(func(f *Feature) bool { return slices.Contains(reported, f.Agent) })
	r.ports, r.unknown = portNames(needs.Ports), false
}

// Record returns ExtendedStatus.Required for a write that changes a status from was to now. It omits what the unit no longer needs, so
// that an application which was rolled back can be upgraded again.
func (r *LastRun) Record(needs *agent.Needs, was, now *agent.UnitStatus) string {
	required, stays := r.required&neededBy(needs), was.Agent == r.Agent && now.Agent == r.Agent
	if stays {
		required &^= appliedTo(was)
	}
	var entries []string
	for _, f := range required.list() {
		entries = append(entries, f.Agent)
	}
	if stays {
		return strings.Join(entries, ",")
	}
	for _, port := range r.ports {
		entries = append(entries, portPrefix+port)
	}
	if len(entries) == 0 {
		return emptyRecord
	}
	return strings.Join(entries, ",")
}

// Unapplied returns the features of needs that the status of a bound unit does not show.
func Unapplied(needs *agent.Needs, s *agent.UnitStatus) []Feature {
	return (neededBy(needs) &^ appliedTo(s)).list()
}

// featureSet has a bit for each index of table. It holds only features of agents.
type featureSet uint64

func selectFeatures(match func(*Feature) bool) (set featureSet) {
	for i := range table {
		if f := &table[i].Feature; f.Agent != "" && match(f) {
			set |= 1 << i
		}
	}
	return set
}

func neededBy(needs *agent.Needs) featureSet {
	return selectFeatures(func(f *Feature) bool { return f.needed(needs) })
}

func appliedTo(s *agent.UnitStatus) featureSet {
	return selectFeatures(func(f *Feature) bool { return s.Keelson != nil && f.applied(s.Keelson) })
}

func (set featureSet) list() (all []Feature) {
	for i := range table {
		if set&(1<<i) != 0 {
			all = append(all, table[i].Feature)
		}
	}
	return all
}

func portNames(ports []agent.Port) (names []string) {
	for _, port := range ports {
		names = append(names, port.Name)
	}
	return names
}
