package unitset

import (
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// actions is what a plan does to units.
type actions struct {
	*assessment

	creations []creation
	removals  []*member // see remove
	evictions []*member // only with PerAgent
	expiries  []*member // ended units that are to expire early
	archives  []*member // see Pool.Archive
	edits     []edit

	budget budget

	ended      []*member // the latest first
	backingOff []*member // ended units that are not replaced yet
	successors []*member // units that wait for a predecessor in service; they are not among members
}

// creation is a unit to create.
type creation struct {
	revision *revision
	agent    string // with PerAgent
	index    int    // with Ordered or Completions
	replaces agentapi.Predecessor
	failures int
	crashes  int // see agentapi.CrashesAnnotation
	proof    time.Duration
	home     string // see agentapi.AsleepAnnotation; a unit that has one gets no proof
	added    bool   // with home; see agentapi.AddedAnnotation
}

// edit is a change of the metadata of a unit.
type edit struct {
	*member
	want    string // the new value of agentapi.ArrayAnnotation, or "" to keep it
	release bool   // remove agentapi.RecordFinalizer
	drop    string // the name of an annotation to remove, or ""
	awake   bool   // set agentapi.AwakeAnnotation
	restart bool   // set agentapi.RestartAnnotation
	worse   bool   // set agentapi.WorseAnnotation
}

// maxBatch limits the creations of one reconcile, so that a set that was scaled up by mistake can be scaled down again.
const maxBatch = 500

// create plans up to n units like c, less those that replace a unit in its back-off.
func (a *actions) create(n int32, c creation) {
	if n <= 0 || len(a.creations) == maxBatch {
		return
	}

	// A new unit continues the series of failures of the latest one that it replaces, so that the back-off grows.
	var latest time.Time
	for _, m := range slices.Concat(a.ended, a.retired) {
		switch at := m.status.EndedAt; {
		case at == nil || !c.matches(m):
		case m.untilReplaced(a.now) > 0:
			n--
		case at.After(latest) && remaining(at, failureMemory, a.now) > 0:
			latest, c.failures = at.Time, m.failures()
		}
	}

	for range min(int(n), maxBatch-len(a.creations)) {
		a.creations = append(a.creations, c)
	}
}

func (c creation) matches(m *member) bool {
	return m.hash == c.revision.Hash && m.agent == c.agent && (c.replaces.UID == "" || m.replaces == c.replaces)
}

// requestProofs tells the units that the plan creates how long their proof takes, if they need one.
func (a *actions) requestProofs() {
	if len(a.creations) == 0 || a.trusts(a.current.Hash) {
		return
	}
	passed := a.hasPassed() || !a.untried
	if passed && !a.everyUnitWaits() && !slices.ContainsFunc(a.members, a.raisesDoubt) {
		return
	}

	for i, c := range a.creations {
		if c.revision.Hash == a.current.Hash {
			a.creations[i].proof = proofPeriod(a.set)
		}
	}
}

// withdrawMarks removes the mark of a planned deletion from the units that stay after all, such as one that was claimed just before it.
func (a *actions) withdrawMarks() {
	for _, m := range a.members {
		if m.stays() && markedPlanned(m.unit) {
			a.edits = append(a.edits, edit{member: m, drop: agentapi.PlannedAnnotation})
		}
	}
}

// markWorse tells the gateways, which see only units, that the verdict needs no further requests. The mark outlasts a change to another
// template, and ends when its verdict is overruled or it is stable.
func (a *actions) markWorse() {
	latest := latestOf(&a.status).Hash
	for _, m := range a.members {
		superseded := m.hash != latest && m.hash != a.stable.Hash
		switch {
		case superseded, agentapi.MarkedWorse(m.unit) == m.worse, !m.stays():
		case m.worse:
			a.edits = append(a.edits, edit{member: m, worse: true})
		default:
			a.edits = append(a.edits, edit{member: m, drop: agentapi.WorseAnnotation})
		}
	}
}
