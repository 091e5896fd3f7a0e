package clustersim_test

import (
	"cmp"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

const (
	surgeExceeded   = "the set exceeds its surge"
	tooFewAvailable = "too few units are available"

	// The limits that can apply to the deletion of an available unit.
	afterSuccessor   = "unit of a set deleted after its successor was available"
	byMaxUnavailable = "unit of a set deleted within maxUnavailable"
	byMinAvailable   = "unit of a set deleted within minAvailable"

	// placementPatience is how long a successor must have waited for an agent before its set may proceed without it.
	placementPatience = 5 * time.Second
)

// setLimits are the fields of the set that differ between seeds.
type setLimits struct{ surge, unavailable, minReadySeconds int32 }

// setBounds checks the set at every revision of one watch. No fault suspends a limit, but a decision may rest on a state that is as old as
// fleet.decisionAge.
type setBounds struct {
	sim       *fleet
	units     map[types.UID]*unit
	failed    map[types.UID]time.Time // when a fault made a unit unavailable
	preempted map[types.UID]time.Time
	excused   map[types.UID]time.Time // when needsNoSubstitute last held
	unplaced  time.Time               // when a unit was last known to have waited for placementPatience
}

func newSetBounds(f *fleet) *setBounds {
	return &setBounds{
		sim: f, units: map[types.UID]*unit{},
		failed: map[types.UID]time.Time{}, preempted: map[types.UID]time.Time{}, excused: map[types.UID]time.Time{},
	}
}

func serves(u *unit) bool { return u.DeletionTimestamp == nil && u.Status.Available() }

// needsNoSubstitute reports whether a rollout proceeds without a unit that is not available, because it is offline or busy.
func needsNoSubstitute(u *unit) bool {
	return u.DeletionTimestamp == nil && !u.Status.Ended() && !serves(u) && (u.Status.AgentLost || u.Spec.Needs.Busy)
}

func (b *setBounds) observe(u *unit, gone bool) {
	if u.Labels[agent.SetLabel] != setName {
		return
	}
	b.noteWaits()
	old := b.units[u.UID]
	b.units[u.UID] = u
	if gone {
		delete(b.units, u.UID)
	} else if serves(u) {
		delete(b.failed, u.UID)
		delete(b.preempted, u.UID)
		delete(b.excused, u.UID)
	}
	b.checkSurge(u)
	if old == nil || old.DeletionTimestamp != nil || old.Status.Ended() {
		return
	}
	deleted := gone || u.DeletionTimestamp != nil
	preempted := u.Status.Reason == "Preempted" && old.Status.Reason != "Preempted"
	if (deleted || preempted) && old.Spec.Needs.Busy {
		b.sim.failf("%s was stopped while it was busy", describe(u))
	}
	switch available := b.count(b.failed); {
	case !serves(old) || (serves(u) && !gone):
	case !deleted && !preempted:
		b.failed[u.UID] = time.Now()
	case deleted && readyForLessThan(time.Duration(b.sim.limits.minReadySeconds)*time.Second, old, u):
	case available < setMinAvailable:
		b.sim.failf("%s: stopping %s leaves %d, which is below minAvailable", tooFewAvailable, describe(u), available)
	case preempted:
		b.preempted[u.UID] = time.Now()
		b.sim.count("available unit of a set preempted", 1)
	default:
		b.checkDeletion(old, b.lackedProof(old, u))
	}
}

// noteWaits records what has held until now.
func (b *setBounds) noteWaits() {
	for uid, u := range b.units {
		if needsNoSubstitute(u) {
			b.excused[uid] = time.Now()
		}
		if u.Status.Phase == agent.Waiting && time.Since(cmp.Or(u.Status.QueuedAt, &u.CreationTimestamp).Time) >= placementPatience {
			b.unplaced = time.Now()
		}
	}
}

// checkSurge also counts the deleted units that may still run.
func (b *setBounds) checkSurge(changed *unit) {
	var existing int32
	for _, u := range b.units {
		if holdsAgent(u) || (u.DeletionTimestamp == nil && !u.Status.Ended()) {
			existing++
		}
	}
	if existing > setReplicas+b.sim.limits.surge {
		b.sim.failf("%s: it has %d units with %s", surgeExceeded, existing, describe(changed))
	}
}

// readyForLessThan reports whether a unit had not been ready for a period when it was deleted. Stored times are rounded down.
func readyForLessThan(period time.Duration, old, deleted *unit) bool {
	seconds := int64(period.Seconds())
	if seconds == 0 || deleted.DeletionTimestamp == nil {
		return false
	}
	at := deleted.DeletionTimestamp.Unix() - *cmp.Or(deleted.DeletionGracePeriodSeconds, new(int64))
	return at-cmp.Or(old.Status.AvailableAt, old.Status.StartedAt).Unix() <= seconds+1
}

// lackedProof reports whether a unit that was to prove its template had not done so when it was deleted: it was too young, its agent had
// not confirmed it, or it may have filled its machine's disk.
func (b *setBounds) lackedProof(old, deleted *unit) bool {
	proof := agentapi.ProofOf(old)
	filled := b.sim.history.diskFilledSince(old.Status.Agent, old.CreationTimestamp.Time)
	return proof > 0 && (readyForLessThan(proof, old, deleted) || unitstatus.Unproven(old, &old.Status) || filled)
}

// checkDeletion checks that a rollout or a drain starts the successor first, unless there is no surge or no place for it. A unit whose
// template is replaced during its proof gets no successor first, but maxUnavailable still applies.
func (b *setBounds) checkDeletion(u *unit, duringProof bool) {
	limits, unplaced := b.sim.limits, b.recent(b.unplaced)
	floor, rule := int32(setReplicas), afterSuccessor
	switch {
	case unplaced && b.sim.history.drainedSince(u.Status.Agent, u.CreationTimestamp.Add(-b.sim.decisionAge)):
		floor, rule = setMinAvailable, byMinAvailable
	case unplaced || limits.surge == 0 || duringProof:
		floor, rule = setReplicas-limits.unavailable, byMaxUnavailable
	}
	if left := b.count(b.failed, b.preempted, b.excused); left < floor {
		b.sim.failf("%s: the deletion of %s leaves %d, want %d with the limits %+v", tooFewAvailable, describe(u), left, floor, limits)
	}
	b.sim.count(rule, 1)
	b.sim.count(replacedByRollout, 1)
	if b.sim.history.faultySince(time.Now()) {
		b.sim.count(replacedDuringFault, 1)
	}
}

// count returns how many units are available, or have a recent entry in one of some maps.
func (b *setBounds) count(also ...map[types.UID]time.Time) int32 {
	counted := map[types.UID]bool{}
	for uid, u := range b.units {
		if serves(u) {
			counted[uid] = true
		}
	}
	for _, times := range also {
		for uid, at := range times {
			if b.recent(at) {
				counted[uid] = true
			}
		}
	}
	return int32(len(counted))
}

func (b *setBounds) recent(t time.Time) bool { return time.Since(t) <= b.sim.decisionAge }
