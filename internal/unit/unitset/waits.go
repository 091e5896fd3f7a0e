package unitset

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// wait is something that a set can wait for. Each function may be nil.
type wait struct {
	name string // as in the package comment and docs/sets.md

	// describe returns a clause for the messages of the conditions, or "" if the wait does not apply. It has no number that changes with
	// each report of a gateway while the rollout is in progress, since each change would be a write.
	describe      func(*report) string
	aboutTemplate bool // each of these follows from those before it, so only the first is described

	// The first wait that holds gives the conditions their reason.
	holds  func(*report) bool
	reason string

	// A set with that reason is under way, and shown as being in this state. Without one, the wait is a problem of the set.
	state string

	pausesDeadline func(*report) bool
}

// waits is all that a set can wait for, in the order in which its messages name it.
var waits = []wait{
	{name: "A matching agent", describe: (*report).describeMatching},
	{name: "The disruption budget", describe: (*report).describeBudget},
	{
		name:           "Another member",
		describe:       func(r *report) string { return r.awaited },
		pausesDeadline: func(r *report) bool { return r.awaitsEnd },
	},
	{name: "A unit that fails", describe: (*report).describeFailing},
	{name: "A unit that is not ready", describe: (*report).describeUnready},
	{name: "Capacity", describe: (*report).describeCapacity},
	{
		name: "A drain", describe: (*report).describeDrain, aboutTemplate: true,
		holds: func(r *report) bool { return r.yields }, reason: agentapi.WaitingForDrain, state: "Waiting for a drain",
		pausesDeadline: (*report).awaitsDrain,
	},
	{name: "Requests", describe: (*report).describeRequests, aboutTemplate: true, pausesDeadline: (*report).awaitsTraffic},
	{name: "Failed agents", describe: (*report).describeFailedAgents, aboutTemplate: true},
	{name: "The proof", describe: (*report).describeProof, aboutTemplate: true},
	{name: "Offline agents", holds: (*report).onlyOffline, reason: agentapi.WaitingForAgents, pausesDeadline: (*report).onlyOffline},
	{
		name:  "Busy units",
		holds: (*report).onlyBusy, reason: agentapi.WaitingForBusy, state: "Waiting for busy units",
		pausesDeadline: (*report).onlyBusy,
	},
	{name: "The size of a pool", describe: (*report).describeSpare},
	{name: "A preparation", describe: (*report).describePreparation},
	{
		name: "A decision about data", describe: (*report).describeDataDecision,
		holds: (*report).awaitsDataDecision, reason: agentapi.WaitingForData, pausesDeadline: (*report).awaitsDataDecision,
	},
}

// UnderWay reports whether the reason of a condition means that a set is only changing, and returns that state in a few words. The
// owners of sets repeat such reasons.
func UnderWay(reason string) (state string, ok bool) {
	switch reason {
	case agentapi.RollingOut:
		return "Rolling out", true
	case agentapi.Scaling, agentapi.Paused:
		return reason, true
	}
	at := slices.IndexFunc(waits, func(w wait) bool { return w.reason == reason && w.state != "" })
	if at < 0 {
		return "", false
	}
	return waits[at].state, true
}

// describeWaits returns the clauses of all that applies, each after a semicolon.
func (r *report) describeWaits() (text string) {
	templateExplained := r.verdict == worse
	for _, w := range waits {
		if w.describe == nil || (w.aboutTemplate && templateExplained) {
			continue
		}
		if clause := w.describe(r); clause != "" {
			text, templateExplained = text+"; "+clause, templateExplained || w.aboutTemplate
		}
	}
	return text
}

func (r *report) deadlinePauses() bool {
	return slices.ContainsFunc(waits, func(w wait) bool { return w.pausesDeadline != nil && w.pausesDeadline(r) })
}

func (r *report) onlyOffline() bool { return r.unreachable }

func (r *report) onlyBusy() bool { return r.awaitsBusy }

func (r *report) describeMatching() string {
	noAgent := (r.set.Spec.PerAgent && r.status.DesiredReplicas == 0) || (r.matchesNoAgent && r.old > 0)
	if noAgent {
		return "the template matches no agent"
	}
	return ""
}

func (r *report) describeBudget() string {
	if r.budget.spare <= 0 && r.set.Spec.MinAvailable != nil && r.old > 0 {
		return "minAvailable is " + r.set.Spec.MinAvailable.String()
	}
	return ""
}

// describeFailing names the latest failure of an updated unit, as long as the set has yet to recover from it.
func (r *report) describeFailing() string {
	if failed := slices.Concat(r.failed, filter(r.successors, (*member).crashed)); len(failed) > 0 {
		return failed[0].describeFailure()
	}

	// A unit that crashes while it loads spends most of its time starting again, or being replaced by one that starts.
	starting := filter(r.scope, func(m *member) bool { return m.class == unready && r.updated(m) && !m.claimed() })
	if m := find(starting, (*member).stoppedByFailure); m != nil {
		return m.atLastStop().describeFailure()
	}
	follows := slices.ContainsFunc(starting, func(m *member) bool { return m.earlierFailures() > 0 })
	m := find(r.ended, func(m *member) bool { return m.failed() && r.updated(m) })
	if m != nil && (follows || r.status.Progress != nil) { // a halted rollout starts no further unit, but still reports why
		return m.describeFailure()
	}
	return ""
}

// describeUnready names a unit that finds no agent, is to restart, or whose wake-up postpones its removal.
func (r *report) describeUnready() string {
	for _, m := range r.scope {
		switch {
		case !m.stays() || m.available():
		case m.class == waking && m.spared && !m.busy:
			return m.name() + " stays while it wakes"
		case m.restarting:
			return fmt.Sprintf("%s is unavailable until it restarts, or loses its annotation %s", m.name(), agentapi.RestartAnnotation)
		case !r.fitsNowhere(m):
		case r.holds[m.hash] != "":
			return m.name() + " is held back: " + abbreviate(r.holds[m.hash])
		default: // one that only waits for capacity has no message
			return strings.TrimSuffix(fmt.Sprintf("%s waits for an agent: %s", m.name(), abbreviate(m.status.Message)), ": ")
		}
	}
	return ""
}

func (r *report) describeCapacity() string {
	if r.lacksCapacity {
		return "no old unit may stop for it: add capacity, raise maxUnavailable, or lower replicas"
	}
	return ""
}

func (r *report) describeDrain() string {
	// An ordered set cannot return such a member to the stable template: see withdraw.
	holdsDrain := func(m *member) bool {
		return r.set.Spec.Ordered && m.heldByData() && !m.offline() && !m.works() && r.inWayOfDrain()(m)
	}
	switch m := find(r.members, holdsDrain); {
	case m != nil:
		return m.name() + " has lasting data, so it keeps this template and holds up the drain: " + r.adviseUndo()
	case r.yields:
		return "it makes no progress, so a drain goes first, unless you run " + r.overrule()
	}
	return ""
}

// awaitsDrain reports whether a rollout has yielded before its deadline, and no stable unit is starting or failing.
func (r *report) awaitsDrain() bool {
	return r.yields && r.yielded() && !slices.ContainsFunc(r.members, func(m *member) bool {
		placed := m.active() && !m.status.AgentLost && m.status.Agent != ""
		starting := placed && m.departure == stays && !r.covers(m)
		return m.hash == r.stable.Hash && (starting || (m.failed() && m.awaitsReplacement(r.now)))
	})
}

// drainAdvanced reports whether the drain to which a rollout has yielded is over, or has got a further unit since Progress.Time.
func (r *report) drainAdvanced() bool {
	arrived := func(m *member) bool { return m.available() && r.status.Progress.Time.Before(m.status.AvailableAt) }
	return r.yielded() && (!r.yields || slices.ContainsFunc(r.members, arrived))
}

func (r *report) describeRequests() string {
	explain := r.command("explain") // that of an owner would only repeat this message
	beforeOverruling := fmt.Sprintf("see %s before you run %s", explain, r.overrule())
	switch {
	case r.verdict != awaitsRequests || r.untried: // until a unit is available, overruling would change nothing
	case r.late && r.requests.Failing:
		return fmt.Sprintf("%s: %s, or overrule this with %s", r.requests.Text, r.adviseUndo(), r.overrule())
	case r.late && r.requests.Text != "":
		return fmt.Sprintf("%s: to proceed without that evidence, run %s", r.requests.Text, r.overrule())
	case r.requests.Failing && r.requests.Unserved:
		return fmt.Sprintf(`this template has failed all of its requests: see %s and "logs", and then %s`, explain, r.adviseUndo())
	case r.retainsUnits():
		return "the old units stay until requests show that this template is as good: " + beforeOverruling
	case r.requests.Unserved:
		return "the set has traffic, and this template has yet to serve a request: " + beforeOverruling
	}
	return ""
}

// awaitsTraffic reports whether a rollout lacks only requests, which is not its fault. One that holds up a drain has to yield all the same.
func (r *report) awaitsTraffic() bool {
	return r.verdict == awaitsRequests && r.requests.Blameless && !r.untried && r.hasPassed() && !r.drainsToStable()
}

// describeFailedAgents names a casualty and a silent agent.
func (r *report) describeFailedAgents() string {
	var clauses []string
	if len(r.status.Casualties) > 0 {
		clauses = append(clauses, r.describeCasualties())
	}
	if m := find(r.members, (*member).suspect); m != nil {
		const format = "the agent %s has stopped responding since it got this template: wait until it returns or is lost, or run %s"
		clauses = append(clauses, fmt.Sprintf(format, m.status.Agent, r.overrule()))
	}
	return strings.Join(clauses, "; ")
}

// deletionCost follows the advice to delete an agent.
const deletionCost = " (a deleted agent needs a token to join again)"

// describeCasualties names the first casualty, and the remedy if the casualties halt the rollout.
func (r *report) describeCasualties() string {
	all, c := r.status.Casualties, r.status.Casualties[0]
	text := fmt.Sprintf("the agent %s has failed since it got this template", c.Agent)
	deletion := fmt.Sprintf(`"delete %s %s"`, r.agentKind, c.Agent)
	if !c.Removed {
		text += " with " + c.Unit
		deletion += fmt.Sprintf(` or "delete %s %s"`, r.unitKind, strings.TrimSuffix(c.Unit+" -n "+r.set.Namespace, " -n "))
	}
	if len(all) > 1 {
		text += fmt.Sprintf(", and %d more units were lost like that", len(all)-1)
	}

	const pauseAndResume = `run "rollout pause" and "rollout resume"`
	switch {
	case r.verdict != awaitsAgents:
		return text + ", which maxUnavailable tolerates"
	case c.Ephemeral:
		return text + ": to continue without it, " + pauseAndResume
	case r.exceeded(): // the agent's return does not resume the rollout
		return text + ": bring that agent back and " + pauseAndResume + ", or run " + deletion + " to continue without it" + deletionCost
	}
	return text + ": bring that agent back, or run " + deletion + " to continue without it" + deletionCost
}

func (r *report) describeProof() string {
	m := find(r.scope, func(m *member) bool { return m.class == proving && m.unproven && r.updated(m) })
	switch {
	case m == nil:
		return ""
	case r.untilAvailable(m) == 0:
		return fmt.Sprintf("the agent %s has yet to confirm that %s works", m.status.Agent, m.name())
	}

	text := fmt.Sprintf("%s has to stay ready for %s", m.name(), proofPeriod(r.set))
	if stop := m.status.LastStop(); stop != nil && stop.Start > 0 {
		text += fmt.Sprintf(", and its start %d ended with: %s", stop.Start, abbreviate(stop.Message))
	}
	return text
}

// describeSpare returns what keeps a set from the number of idle units that it is to have.
func (r *report) describeSpare() string {
	spare := r.set.Spec.Spare
	if spare == nil {
		return ""
	}
	unlimited := *spare
	unlimited.Max++

	switch taken := count(r.members, (*member).taken); {
	case sizeFor(&unlimited, taken) > spare.Max:
		return fmt.Sprintf("spare.max is %d, which leaves %d spare units", spare.Max, max(0, spare.Max-taken))
	case r.status.SurplusSince != nil:
		return "it has more idle units than it needs, and removes them after spare.scaleDownSeconds"
	}
	return ""
}

// describePreparation returns what keeps a successor from being prepared.
func (r *report) describePreparation() string {
	for _, m := range r.successors {
		switch stop := m.status.LastStop(); {
		case m.prepared() || m.crashed(): // which describeUnits and describeFailing report
		case stop != nil && stop.Reason == unitstate.ReasonPrepareFailed: // it is being tried again
			return fmt.Sprintf("%s failed on %s: %s", m.name(), stop.Agent, abbreviate(stop.Message))
		case m.is(unitstate.Preparing):
			return fmt.Sprintf("%s is being prepared on %s: %s", m.name(), m.status.Agent, abbreviate(m.status.Message))
		}
	}
	return ""
}
