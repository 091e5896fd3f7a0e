package unitset

import (
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// plan is the actions of one reconcile.
type plan struct {
	*snapshot

	create  []creation
	remove  []*member
	evict   []*member // only with PerAgent
	expire  []*member // ended units that are to expire early
	archive []*member // see Pool.Archive
	edits   []edit
	status  status
	again   time.Duration // until something changes without an event; 0 means never

	recovered []string // the places whose outage must be stored as over before their units are removed

	current, stable *revision // stable is current unless the rollout of that has yet to succeed
	halted          bool      // the rollout is paused, has exceeded its deadline, yields, or is stopped by its verdict
	untried         bool      // the rollout has yet to succeed, and no updated unit is available; but see createdSuspended
	ended           []*member // the latest first
	backingOff      []*member // ended units that are not replaced yet
	successors      []*member // units that wait for a predecessor in service; they are not among members
	limitsDrains    bool      // the user has set maxUnavailable
	spare           int32     // how many available units the disruption budget allows to stop
	proving         int32     // how many units that stay are protectedInProof

	// newPlan and judgeTemplate set these. Once the ruling is that the template is worse, current is stable, so the policies plan as for
	// an undo.
	ruling  ruling
	verdict verdict
	yields  bool // see holdsUpDrain
	resumes bool // an operator has removed what held the rollout, so its deadline begins again

	degraded string // see shortfall

	// The policy of the set fills these in for the status.
	tolerated int32     // how many of target may be unavailable for the condition Ready
	minimum   int32     // available units for the condition Available
	target    int32     // updated units for a complete rollout
	scope     []*member // the units that a complete rollout must have updated

	// These too, if they apply to it.
	excused     int32  // how many of target fail as they did before the rollout
	awaited     string // what the next step waits for
	obstacle    string // why a unit cannot be created
	awaitsAgent bool   // the rollout cannot proceed until an offline agent returns
	awaitsEnd   bool   // or until an outage ends, or has lasted the progress deadline
	shrinking   bool   // units beyond the set's size have yet to be removed
}

// creation is a unit to create.
type creation struct {
	revision *revision
	agent    string // with PerAgent
	index    int    // with Ordered or Completions
	replaces agentapi.Predecessor
	failures int
	proof    time.Duration
	home     string // see agentapi.AsleepAnnotation; a unit that has one gets no proof
	added    bool   // with home; see agentapi.AddedAnnotation
}

// maxBatch limits the creations of one reconcile, so that a set that was scaled up by mistake can be scaled down again.
const maxBatch = 500

func decide(s *snapshot) *plan {
	if s.set.Spec.Completions != nil {
		return planArray(s)
	}
	stored := s.set // some policies replace it with one that has other limits
	p := newPlan(s)
	p.status.UnavailableSince = nil // see noteOutage
	p.judgeTemplate()
	p.markWaking()
	p.markSettling()
	slices.SortFunc(s.members, s.removalOrder)
	p.spreadRemovals()
	p.pairSuccessors()
	p.sizeBySpare()
	p.count()
	p.retainUnits()
	p.spare = p.budgeted() - minAvailable(s.set.Spec.MinAvailable, p.status.DesiredReplicas, s.set.Spec.PerAgent)
	p.proving = count(p.members, p.protectedInProof)
	switch {
	case s.set.Spec.Ordered:
		p.planOrdered()
	case s.set.Spec.PerAgent:
		p.collectEnded()
		p.planPerAgent()
	case p.isWholeGang():
		p.collectEnded()
		p.planWholeGang()
	case p.isExclusiveSingleton():
		p.collectEnded()
		p.planWithoutSurge()
	default:
		p.collectEnded()
		p.planReplicas()
	}
	p.planRestarts(stored)
	p.requestProofs()
	p.keepAwake()
	p.withdrawMarks()
	p.recordRemovedCasualties()
	p.report()
	pruneOutages(p.status.UnavailableSince)
	pruneHistory(&p.status, s.set.Spec.RevisionHistoryLimit, baselineOf(&p.status, p.members).Number)
	return p
}

// newPlan returns a plan that has the revisions of a set, and has decided nothing.
func newPlan(s *snapshot) *plan {
	p := &plan{snapshot: s, status: recordRevision(s.set), limitsDrains: s.set.Spec.MaxUnavailable != nil}
	p.current, p.stable = new(p.status.History[len(p.status.History)-1]), new(*stableOf(&p.status))
	if p.status.Progress != nil {
		p.status.Progress = new(*p.status.Progress)
	}
	p.ruling = rulingOf(p.set, &p.status)
	return p
}

// exceeded reports whether an earlier reconcile has stopped the current rollout.
func (p *plan) exceeded() bool {
	return reasonOf(&p.set.Status) == agentapi.DeadlineExceeded && p.status.Revision == p.set.Status.Revision && !p.resumes
}

func (p *plan) updated(m *member) bool { return m.hash == p.current.Hash }

// outdated reports whether the rollout is to replace a unit now.
func (p *plan) outdated(m *member) bool { return !p.halted && !p.updated(m) && !m.status.AgentLost }

// lacksAgents reports whether stopping an old unit for the rollout would be in vain, because no agent could run its successor.
func (p *plan) lacksAgents(m *member) bool {
	if !p.matchesNoAgent || p.updated(m) || m.departure >= leaves {
		return false
	}
	p.wake(agentPoll)
	return true
}

// resting reports whether a unit is suspended, or is claimed and unavailable, and keeps its place. Units of an untried template do not, or
// one that suspends all its units would take over.
func (p *plan) resting(m *member) bool {
	mayRest := m.suspended || m.claimed()
	switch {
	case !mayRest || !m.active() || p.available(m):
		return false
	case p.updated(m):
		return !p.untried
	}
	return m.busy || p.halted
}

// serves reports whether a unit counts towards the limits of a rollout.
func (p *plan) serves(m *member) bool { return p.available(m) || p.resting(m) }

// fallback returns the revision of the units that keep a set at its size while its rollout does not. The stable one is not brought back
// once all its units are gone, unless the set is paused or the verdict has stopped the current one.
func (p *plan) fallback() *revision {
	left := func(m *member) bool { // an ended unit counts until it has been replaced, but not for as long as it is kept
		return m.hash == p.stable.Hash && !m.deleted && (m.active() || remaining(m.status.EndedAt, m.backoff()+time.Minute, p.now) > 0)
	}
	rolloutStopped := p.set.Spec.Paused || p.verdict == awaitsAgents || p.verdict == worse
	if rolloutStopped || slices.ContainsFunc(p.members, left) {
		return p.stable
	}
	return p.current
}

// add creates up to n units, less those that replace a unit in back-off.
func (p *plan) add(n int32, r *revision, agentName string) {
	p.addLike(n, creation{revision: r, agent: agentName})
}

func (p *plan) addLike(n int32, c creation) {
	if n <= 0 || len(p.create) == maxBatch {
		return
	}
	var latest time.Time
	for _, m := range slices.Concat(p.ended, p.retired) {
		at := m.status.EndedAt
		if at == nil || !c.matches(m) {
			continue
		}
		if m.untilReplaced(p.now) > 0 {
			n--
		} else if at.After(latest) && remaining(at, failureMemory, p.now) > 0 {
			latest, c.failures = at.Time, m.failures()
		}
	}
	for range min(int(n), maxBatch-len(p.create)) {
		p.create = append(p.create, c)
	}
}

func (c creation) matches(m *member) bool {
	return m.hash == c.revision.Hash && m.agent == c.agent && (c.replaces.UID == "" || m.replaces == c.replaces)
}

// stop deletes a unit and returns true, unless it is busy, retained or waking, or the disruption budget needs it.
func (p *plan) stop(m *member) bool {
	if !p.spend(m) {
		return false
	}
	p.discard(m)
	return true
}

// spend charges the stop of a unit to the disruption budget, or returns false if the unit must stay.
func (p *plan) spend(m *member) bool {
	returns := m.waking || m.settling || (m.departure >= leaves && p.inRestart(m))
	mustStay := m.busy || m.retained || returns
	if mustStay || p.budgetNeeds(m) {
		m.spared = true
		return false
	}
	if p.available(m) || m.onCall() {
		p.spare--
	} else if p.protectedInProof(m) {
		p.proving--
	}
	return true
}

func (p *plan) budgetNeeds(m *member) bool {
	return (p.available(m) && p.spare <= 0) || (p.protectedInProof(m) && p.spare+p.proving <= 0)
}

// discard deletes a unit without asking the disruption budget.
func (p *plan) discard(m *member) {
	m.removed = true
	p.remove = append(p.remove, m)
}

// stopFirst stops up to n of some units, and returns the others.
func (p *plan) stopFirst(n int32, members []*member) (kept []*member) {
	return takeFirst(n, members, p.stop)
}

// takeFirst offers units to take until it has accepted n, and returns the others.
func takeFirst(n int32, members []*member, take func(*member) bool) (kept []*member) {
	for _, m := range members {
		if n > 0 && take(m) {
			n--
		} else {
			kept = append(kept, m)
		}
	}
	return kept
}

func (p *plan) wake(after time.Duration) {
	if after > 0 && (p.again == 0 || after < p.again) {
		p.again = after
	}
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

// budgeted returns what the disruption budget counts: the units that are available or on call, or with PerAgent their agents, even those
// that no longer match.
func (p *plan) budgeted() int32 {
	if !p.set.Spec.PerAgent {
		return p.status.AvailableReplicas + count(p.members, (*member).onCall)
	}
	return p.countAgents(func(host machine, m *member) bool {
		return p.available(m) || (m.onCall() && !host.evacuated) // a unit cannot wake there
	})
}

func count(members []*member, match func(*member) bool) (n int32) {
	for _, m := range members {
		if match(m) {
			n++
		}
	}
	return n
}

func filter(members []*member, match func(*member) bool) (out []*member) {
	for _, m := range members {
		if match(m) {
			out = append(out, m)
		}
	}
	return out
}
