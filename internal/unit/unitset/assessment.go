package unitset

import (
	"cmp"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// assessment is what is true of a set before any action is chosen.
type assessment struct {
	*snapshot
	status  status // the next one, which each step of the plan adds to
	outages *outages
	again   time.Duration // until something changes without an event; 0 means never

	// Once the ruling is that the template is worse, current is stable, so the policies plan as for an undo.
	current, stable *revision
	ruling          ruling
	verdict         verdict

	halted  bool
	untried bool // but see createdSuspended
	yields  bool // see holdsUpDrain
	resumes bool // an operator has removed what held the rollout, so its deadline begins again

	staysStalled bool // see repeatsStall
}

// assess classifies the units of a set, judges its rollout, and sorts the units in the order of their removal.
func assess(s *snapshot) *assessment {
	a := newAssessment(s)
	judgment{a}.judgeTemplate()
	a.classifyWaking() // after the judgment, since a casualty is not waking
	a.classifyCrowdedOut()

	slices.SortFunc(s.members, s.removalOrder)
	a.spreadRemovals()
	return a
}

// newAssessment returns an assessment that has only the revisions of a set.
func newAssessment(s *snapshot) *assessment {
	a := &assessment{snapshot: s, status: recordRevision(s.set)}
	a.current, a.stable = new(*latestOf(&a.status)), new(*stableOf(&a.status))
	if a.status.Progress != nil {
		a.status.Progress = new(*a.status.Progress)
	}
	a.ruling = rulingOf(a.set, &a.status)
	a.outages = newOutages(s.set, s.now, a.wake)
	return a
}

func (a *assessment) updated(m *member) bool { return m.hash == a.current.Hash }

// outdated reports whether the rollout is to replace a unit now.
func (a *assessment) outdated(m *member) bool {
	return !a.halted && !a.updated(m) && !m.status.AgentLost && !m.ownsData
}

// outgoing reports whether the rollout or a drain is to replace a unit now.
func (a *assessment) outgoing(m *member) bool { return m.departure != stays || a.outdated(m) }

// begins reports whether this is the first plan of the current revision.
func (a *assessment) begins() bool { return a.status.Revision != a.set.Status.Revision }

// exceeded reports whether an earlier plan has stopped the rollout of the current template.
func (a *assessment) exceeded() bool {
	if a.begins() {
		return a.staysStalled && !a.resumes
	}
	return reasonOf(&a.set.Status) == agentapi.DeadlineExceeded && !a.resumes
}

// unserved reports whether the set has traffic, of which the current template has yet to serve a request.
func (a *assessment) unserved() bool { return a.verdict == awaitsRequests && a.requests.Unserved }

// untested reports whether nothing shows that the current template works, although an earlier one has.
func (a *assessment) untested() bool {
	return (a.untried || a.unserved()) && !a.ruling.overruled && a.protectsEarlier()
}

// protectsEarlier is false for a set's first template, for the repair of one that has never worked, and for a return to a trusted one.
func (a *assessment) protectsEarlier() bool {
	hasWorked := a.status.StableRevision != 0 || slices.ContainsFunc(a.status.History, func(r revision) bool { return r.Proven })
	return a.status.Progress != nil && hasWorked && !a.trusts(a.current.Hash)
}

// fallback returns the revision of the units that keep a set at its size while its rollout does not. That is the stable one, until a
// rollout that is under way has replaced all its units with some that work.
func (a *assessment) fallback() *revision {
	left := func(m *member) bool {
		return m.hash == a.stable.Hash && (m.active() || (m.class == ended && m.awaitsReplacement(a.now)))
	}
	if a.halted || a.untested() || slices.ContainsFunc(a.members, left) {
		return a.stable
	}
	return a.current
}

// placementPatience is how long a successor may wait for an agent, or be rejected by the API, before its set proceeds without it.
func placementPatience(set *set) time.Duration { return min(5*time.Second, deadlineOf(set)/2) }

// unplaceable reports whether a waiting unit has had its time to find an agent. The back-off of a retry does not count.
func (a *assessment) unplaceable(m *member) bool {
	since := cmp.Or(m.status.QueuedAt, m.createdAt())
	return !unitstatus.AwaitsRetry(m.status) && a.overdue(since, placementPatience(a.set))
}

// fitsNowhere is unplaceable for any unit.
func (a *assessment) fitsNowhere(m *member) bool { return m.is(unitstate.InQueue) && a.unplaceable(m) }

// writesRejected reports whether the API has rejected the set's writes for longer than placementPatience.
func (a *assessment) writesRejected() bool {
	c := meta.FindStatusCondition(a.set.Status.Conditions, agentapi.ReplicaFailure)
	current := c != nil && c.ObservedGeneration == a.set.Generation
	return current && a.overdue(&c.LastTransitionTime, placementPatience(a.set))
}

// within reports whether a wait is still running, and asks for a plan at its end.
func (a *assessment) within(since *metav1.Time, wait time.Duration) bool {
	left := remaining(since, wait, a.now)
	a.wake(left)
	return left > 0
}

// overdue is the opposite of within, for a wait that begins again after an outage of the control plane.
func (a *assessment) overdue(since *metav1.Time, wait time.Duration) bool {
	left := max(remaining(since, wait, a.now), wait-a.now.Sub(a.started))
	a.wake(left)
	return left == 0
}

// wake asks for another plan after some time, if that is positive.
func (a *assessment) wake(after time.Duration) {
	if after > 0 && (a.again == 0 || after < a.again) {
		a.again = after
	}
}

func (a *assessment) setCondition(name string, value metav1.ConditionStatus, reason, message string) {
	c := metav1.Condition{Type: name, Status: value, Reason: reason, Message: message, LastTransitionTime: *stamp(a.now)}
	controller.SetCondition(&a.status.Conditions, a.set, c)
}
