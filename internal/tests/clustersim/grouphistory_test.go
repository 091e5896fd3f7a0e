package clustersim_test

import (
	"sync"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
)

const (
	gangName      = "whole"
	claimantLabel = "claimant"

	succeededTwice = "an index has succeeded twice"
	claimedTwice   = "a unit is claimed twice"
	gangIsSplit    = "a gang restarts only in part"

	indexSucceeded = "index succeeded"
	unitClaimed    = "unit claimed"
	claimRepeated  = "claim repeated"
	gangRestarted  = "member of a whole gang started again"
)

var groupEffects = []string{indexSucceeded, unitClaimed, claimRepeated, gangRestarted}

// groupHistory checks the array, the warm pool and the whole gang of TestData.
type groupHistory struct {
	sim *simulation

	mu        sync.Mutex
	succeeded map[inEra[int]]*unit // by index
	claimants map[inEra[types.UID]]string
	claims    map[inEra[string]]*unit // by ID
	gang      []*unitRun
	partners  map[*unitRun]*unitRun // the run of the other member beside which one has run
}

// inEra is a key that holds until the next restore.
type inEra[T comparable] struct {
	era int64
	key T
}

func newGroupHistory(s *simulation) *groupHistory {
	return &groupHistory{
		sim: s, succeeded: map[inEra[int]]*unit{}, claimants: map[inEra[types.UID]]string{}, claims: map[inEra[string]]*unit{},
		partners: map[*unitRun]*unitRun{},
	}
}

// observe checks a stored version of a unit, in any order.
func (h *groupHistory) observe(u *unit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if id := u.Labels[claimantLabel]; id != "" {
		h.checkClaimant(u, id)
	}
	if u.Labels[agent.SetLabel] != arrayName {
		return
	}
	key := inEra[int]{eraOf(u), agent.Index(u)}
	first := h.succeeded[key]
	repeats := first != nil && first.UID != u.UID && revisionOf(u) > revisionOf(first)
	switch {
	case first == nil && u.Status.Phase == agent.Succeeded:
		h.succeeded[key] = u
		h.sim.count(indexSucceeded, 1)
	case repeats && u.DeletionTimestamp == nil:
		h.sim.failf("%s, or is about to: %s follows %s", succeededTwice, describe(u), describe(first))
	}
}

// claimed checks the response to a claim.
func (h *groupHistory) claimed(u *unit, id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checkClaimant(u, id)
	key := inEra[string]{eraOf(u), id}
	switch first := h.claims[key]; {
	case first == nil:
		h.claims[key] = u
		h.sim.count(unitClaimed, 1)
	case first.UID == u.UID:
		h.sim.count(claimRepeated, 1)
	default:
		h.sim.failf("the claim %s has both %s and %s", id, describe(first), describe(u))
	}
}

func (h *groupHistory) checkClaimant(u *unit, id string) {
	key := inEra[types.UID]{eraOf(u), u.UID}
	if first := h.claimants[key]; first != "" && first != id {
		h.sim.failf("%s: %s, by %s and %s", claimedTwice, describe(u), first, id)
	}
	h.claimants[key] = id
}

// begin checks that a member of the gang, which is Exclusive, does not start again while the other is still in the previous round.
func (h *groupHistory) begin(r *unitRun) {
	if r.unit.Spec.Needs.Gang != gangName || r.process.crashed.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, other := range h.gang {
		if other.unit.UID == r.unit.UID || !other.makesProgress() {
			continue
		}
		if was := h.partners[other]; was != nil && was.unit.Status.Fence != r.unit.Status.Fence {
			h.sim.failf("%s: %s starts while %s still runs", gangIsSplit, describe(r.unit), describe(other.unit))
		}
		h.partners[other], h.partners[r] = r, other
	}
	if r.unit.Status.Starts > 1 {
		h.sim.count(gangRestarted, 1)
	}
	h.gang = append(h.gang, r)
}

func (r *unitRun) makesProgress() bool {
	return r.ctx.Err() == nil && !r.process.crashed.Load() && !r.frozen()
}
