package clustersim_test

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/store"
)

// unitHistory records the versions of units that members have shown, and the agents' actions on them. It makes the checks that hold at all
// times.
type unitHistory struct {
	sim *simulation

	mu           sync.Mutex
	era          int64 // the number of restores
	faultyUntil  time.Time
	drainedUntil map[string]time.Time // by agent
	diskFilledAt map[string]time.Time // likewise
	runs         []*unitRun
	versions     map[types.UID]map[int64]*unit // in the current store, by revision
	bindings     map[bindingKey]*binding
}

// unitRun is one call of the application's function.
type unitRun struct {
	unit      *unit
	process   *agentProcess
	ctx       context.Context
	began     time.Time
	foundData bool // of an earlier run, in its directory

	token func(audience string) (string, error) // nil unless it needs one

	warned atomic.Bool // BeforeStop was called, which may be why it returns

	// Guarded by the history's mutex.
	era     int64 // of the history when it began
	offline bool  // the control plane has not recorded this start
	ended   bool
	final   bool // it has returned by itself, and is not to be restarted
	unsaved bool // it has ended on a full disk, so only its process and the control plane can know that

	endedAt time.Time
	endedIn int64 // the era of the history
}

type bindingKey struct {
	era   int64
	uid   types.UID
	fence int64
}

// binding is a unit with the revisions between which it is known to have held its agent's resources.
type binding struct {
	unit        *unit
	first, last int64
}

func newUnitHistory(s *simulation) *unitHistory {
	return &unitHistory{
		sim: s, versions: map[types.UID]map[int64]*unit{}, bindings: map[bindingKey]*binding{}, drainedUntil: map[string]time.Time{},
		diskFilledAt: map[string]time.Time{},
	}
}

func revisionOf(u *unit) int64 {
	revision, _ := strconv.ParseInt(u.ResourceVersion, 10, 64) // it was stored
	return revision
}

// eraOf returns a number that rises with each restore, of the newest backup, before a version of a unit was written.
func eraOf(u *unit) int64 { return revisionOf(u) / store.RestoreBump }

func (r *unitRun) active() bool { return !r.ended && !r.process.crashed.Load() }

const notExclusive = "an Exclusive unit is not fenced"

// excludes reports whether the guarantee of Exclusive applies to the run now.
func (r *unitRun) excludes() bool {
	return r.active() && r.unit.Spec.Needs.Policy.OnLost == agent.Exclusive && !r.frozen()
}

// frozen reports whether the agent is frozen, or has not had the time to stop this run since.
func (r *unitRun) frozen() bool {
	until := r.process.frozenUntil.Load()
	return until != nil && r.began.Before(*until) && time.Since(*until) <= time.Second+r.unit.Status.Policy.GracePeriod()
}

func (h *unitHistory) restored() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.era++
	clear(h.versions)
}

// awaitsReplacement reports whether a run from before a restore may continue until the unit with its name can start.
func (h *unitHistory) awaitsReplacement(r *unitRun, next *unit) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	exclusive := r.unit.Status.Policy.OnLost == agent.Exclusive || next.Spec.Needs.Policy.OnLost == agent.Exclusive
	return r.era < h.era && !exclusive && r.unit.Namespace == next.Namespace && r.unit.Name == next.Name
}

func (h *unitHistory) faultySince(t time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.faultyUntil.Before(t)
}

// offlineDelay is how long an agent tries to record a start before it starts a unit offline.
const offlineDelay = 5 * time.Second

func (h *unitHistory) setFaulty(faulty bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.faultyUntil = time.Now(); faulty {
		h.faultyUntil = h.faultyUntil.Add(forever)
	}
}

func (h *unitHistory) running() []*unitRun {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.runs), func(r *unitRun) bool { return !r.active() })
}

// observe records a version of a unit, in any order. old is the version just before it, or nil if that is not known.
func (h *unitHistory) observe(old, u *unit, deleted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	revision := revisionOf(u)
	if old != nil {
		h.hold(old, revision-1)
		h.checkLastFailure(old, u)
		if err := unitstatus.Check(&old.Status, &u.Status); err != nil {
			h.sim.failf("the table of transitions forbids the change from %s to %s: %v", describe(old), describe(u), err)
		}
	}
	h.checkRelease(u, deleted)
	if deleted || h.versions[u.UID][revision] != nil {
		return
	}
	if *showLogs {
		h.sim.notef("stored: %s", describe(u))
	}
	h.hold(u, revision)
	if h.versions[u.UID] == nil {
		h.versions[u.UID] = map[int64]*unit{}
	}
	for at, earlier := range h.versions[u.UID] {
		later := u
		if at > revision {
			earlier, later = later, earlier
		}
		was, is := earlier.Status, later.Status
		changed := is.Phase != was.Phase || is.Agent != was.Agent || is.Starts != was.Starts
		if is.Starts < was.Starts || (was.Ended() && changed) {
			h.sim.failf("a unit went backwards, from %s to %s", describe(earlier), describe(later))
		}
	}
	h.versions[u.UID][revision] = u
}

// checkLastFailure checks that a reported failure becomes the last one, and that only another replaces it.
func (h *unitHistory) checkLastFailure(old, u *unit) {
	was, is, stop := old.Status.LastFailure(), u.Status.LastFailure(), u.Status.LastStop()
	runs := old.Status.Phase == agent.Running && old.Status.Reason != unitstate.ReasonAdopted // which may repeat the number of a start
	switch {
	case runs && u.Status.Phase != agent.Running && unitstatus.Failure(&u.Status) == "Error":
		if is == nil || is.Start != old.Status.Starts || is.Agent != old.Status.Agent {
			h.sim.failf("the last failure is %+v after the change from %s to %s", is, describe(old), describe(u))
		}
	case stop != nil && unitstate.IsFailure(stop.Reason):
	case !equality.Semantic.DeepEqual(was, is):
		h.sim.failf("the last failure %+v has become %+v in %s", was, is, describe(u))
	case is != nil && was == old.Status.LastStop():
		h.sim.count("last failure kept after a routine stop", 1)
	}
}

// checkRelease checks that an Exclusive unit has stopped when the store lets it start again. Waiting for that start would miss most
// faults, since the other agents are often full.
func (h *unitHistory) checkRelease(u *unit, deleted bool) {
	for _, r := range h.runs {
		later := r.unit.UID == u.UID && eraOf(r.unit) == eraOf(u) && revisionOf(r.unit) < revisionOf(u)
		released := deleted || u.Status.Session == ""
		if later && r.excludes() && released {
			h.sim.failf("%s: %s still runs, but the store has released it: %s", notExclusive, describe(r.unit), describe(u))
		}
	}
}

// hold notes that a version of a unit was current at a revision.
func (h *unitHistory) hold(u *unit, revision int64) {
	if !holdsAgent(u) {
		return
	}
	key := bindingKey{h.era, u.UID, u.Status.Fence}
	if h.bindings[key] == nil {
		h.bindings[key] = &binding{unit: u, first: revision}
	}
	b := h.bindings[key]
	b.first, b.last = min(b.first, revision), max(b.last, revision)
	if b.unit.Status.Agent != u.Status.Agent {
		h.sim.failf("the fence does not rise from %s to %s", describe(b.unit), describe(u))
	}
}

// checkBindings checks the fences, capacities and the quota at every revision at which a unit was bound.
func (h *unitHistory) checkBindings() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, b := range h.bindings {
		var onAgent, limited int64
		restored := h.predatesRestore(key)
		for otherKey, other := range h.bindings {
			earlierBinding := otherKey.uid == key.uid && other.first < b.first
			if earlierBinding && otherKey.fence > key.fence && !restored {
				h.sim.failf("the fence does not rise from %s to %s", describe(other.unit), describe(b.unit))
			}
			if otherKey.era != key.era || b.first < other.first || b.first > other.last {
				continue
			}
			if other.unit.Status.Agent == b.unit.Status.Agent {
				onAgent += cpusOf(other.unit)
			}
			if other.unit.Namespace == limitedNamespace {
				limited += cpusOf(other.unit)
			}
		}
		if onAgent > agentCPUs || limited > quotaCPUs {
			h.sim.failf("the store is overcommitted by %s: %d CPUs of its agent are bound, and %d of the quota", describe(b.unit), onAgent, limited)
		}
	}
}

// predatesRestore reports whether an earlier era had a binding. A run can outlast several restores before it is adopted.
func (h *unitHistory) predatesRestore(key bindingKey) bool {
	for era := range key.era {
		if h.bindings[bindingKey{era, key.uid, key.fence}] != nil {
			return true
		}
	}
	return false
}

// begin records and checks a start.
func (h *unitHistory) begin(r *unitRun) {
	if r.process.crashed.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	u := r.unit
	r.era = h.era
	r.offline = u.Status.Phase != agent.Running || slices.ContainsFunc(h.runs, func(other *unitRun) bool {
		return other.unit.UID == u.UID && eraOf(other.unit) == eraOf(u) && other.unit.Status.Starts == u.Status.Starts
	})
	h.sim.notef("%s starts %s, offline: %t", r.process.name, describe(u), r.offline)
	if u.Spec.Needs.Gang != "" {
		h.sim.count(gangStarted, 1)
	}
	h.checkOverlaps(r)
	h.checkEarlierRuns(r)
	h.checkNotEnded(r)
	h.checkMachine(r)
	h.runs = append(h.runs, r)
}

func (h *unitHistory) end(r *unitRun, err error) {
	if r.process.crashed.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	cause, restart := context.Cause(r.ctx), r.unit.Status.Policy.Restart
	r.ended, r.final = true, cause == nil && !r.warned.Load() && (restart == "" || (restart == agent.OnFailure && err == nil))
	r.endedAt, r.endedIn = time.Now(), h.era
	r.unsaved = r.process.machine.fullSince.Load() != nil
	h.sim.notef("%s has run %s: error: %v, interruption: %v", r.process.name, r.unit.Name, err, cause)
	if cause != nil {
		reason, _, _ := strings.Cut(cause.Error(), ":")
		h.sim.count(stoppedFor+reason, 1)
	}
}

// checkOverlaps compares a start with what is running. An Exclusive unit also excludes one that replaces it under its name.
func (h *unitHistory) checkOverlaps(r *unitRun) {
	used, units := cpusOf(r.unit), []string{describe(r.unit)}
	for _, other := range h.runs {
		if other.active() && other.process == r.process {
			used, units = used+cpusOf(other.unit), append(units, describe(other.unit))
		}
		switch {
		case r.excludes() && other.excludes() && eraOf(other.unit) < eraOf(r.unit): // the store cannot know which units still run
			h.sim.failf("%s: %s starts while %s still runs from before the restore", notExclusive, describe(r.unit), describe(other.unit))
		case !other.active() || other.unit.Name != r.unit.Name:
		case r.unit.Spec.Needs.Policy.OnLost != agent.Exclusive:
			h.sim.count(allowedOverlap, 1)
		case other.frozen():
			h.sim.count(frozenOverlap, 1)
		default:
			h.sim.failf("%s: it runs twice at once, as %s and %s", notExclusive, describe(other.unit), describe(r.unit))
		}
	}
	if used > agentCPUs {
		h.sim.failf("%s is overcommitted: it runs\n%s", r.process.name, strings.Join(units, "\n"))
	}
}

func (h *unitHistory) checkEarlierRuns(r *unitRun) {
	u, policy, starts := r.unit, r.unit.Spec.Needs.Policy, int32(1)
	for _, other := range h.runs {
		was := other.unit
		if was.UID != u.UID {
			continue
		}
		if policy.OnLost == agent.Exclusive && was.Status.Agent != u.Status.Agent {
			h.sim.count(exclusiveMoved, 1)
		}
		moved := other.process.sockets.host != r.process.sockets.host
		sameBinding := was.Status.Fence == u.Status.Fence && eraOf(was) == eraOf(u) && !other.active()
		if policy.OnLost == agent.Exclusive && was.Status.Fence >= u.Status.Fence && !sameBinding {
			h.sim.failf("the fence does not rise from the run of %s to that of %s", describe(was), describe(u))
		}
		if eraOf(was) != eraOf(u) { // see checkNotRepeated
			continue
		}
		starts++
		knownToHaveEnded := other.final && (!other.unsaved || other.process == r.process)
		if knownToHaveEnded && !moved && sameBinding {
			h.sim.failf("%s starts again on the machine on which it has ended", describe(u))
		}
	}
	if policy.MaxStarts > 0 && starts > policy.MaxStarts {
		h.sim.failf("%s exceeds MaxStarts: it has started %d times", describe(u), starts)
	}
	if r.offline {
		h.sim.count(offlineStart, 1)
		needsControlPlane := policy.MaxStarts > 0 || policy.OnLost == agent.Exclusive ||
			(policy.OnLost == agent.Move && policy.Restart != agent.Always)
		if needsControlPlane {
			h.sim.failf("%s starts without the control plane, which its policy does not allow", describe(u))
		}
	}
}

// checkNotEnded checks that the current store has not recorded the end of a unit that starts. An agent cannot know of it in two cases,
// neither of which applies to an Exclusive unit.
func (h *unitHistory) checkNotEnded(r *unitRun) {
	for revision, end := range h.versions[r.unit.UID] {
		if !end.Status.Ended() {
			continue
		}
		unaware := r.unit.Spec.Needs.Policy.OnLost != agent.Exclusive && time.Since(h.faultyUntil) <= offlineDelay
		switch {
		case unaware && r.offline: // its policy asks for that, as checkEarlierRuns has made sure
			h.sim.count("ended unit restarted by an agent that is offline", 1)
		case unaware && revisionOf(r.unit) < revision: // the store has counted this start, and the response was late
			h.sim.count("unit ended between the record of its start and the start", 1)
		default:
			h.sim.failf("%s starts after its end: %s", describe(r.unit), describe(end))
		}
	}
}
