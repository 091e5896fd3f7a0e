package avoidance

import (
	"encoding/json"
	"hash/fnv"
	"maps"
	"reflect"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// suggestsBrokenAgent reports whether a unit shows a failure that its machine may have caused.
func suggestsBrokenAgent(s *agent.UnitStatus) bool {
	reason := unitstatus.Failure(s)
	return reason != "" && !unitstate.StopFor(reason).OwnLimit
}

// Tracker has a pool's runHistory for each namespace. Every member derives it from the changes of units, so it costs no writes and
// survives a failover. Only closures are stored. The zero value is ready for use.
type Tracker struct {
	mu         sync.Mutex
	namespaces map[string]*runHistory
	pruned     time.Time
	reopened   func() // wakes the units that the scheduler has kept off an agent; may be nil
}

// lock returns the history of a namespace, which the caller may use until it calls unlock.
func (t *Tracker) lock(namespace string) *runHistory {
	t.mu.Lock()
	if now := time.Now(); now.Sub(t.pruned) > time.Minute {
		t.pruned = now
		maps.DeleteFunc(t.namespaces, func(_ string, h *runHistory) bool { return h.prune(now) })
	}
	if t.namespaces == nil {
		t.namespaces = map[string]*runHistory{}
	}
	if t.namespaces[namespace] == nil {
		t.namespaces[namespace] = newRunHistory()
	}
	return t.namespaces[namespace]
}

func (t *Tracker) unlock() { t.mu.Unlock() }

// reset prepares for new informers, which do not report the changes since the previous informers stopped.
func (t *Tracker) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.namespaces = nil
}

// runs feeds a Tracker with the units of one kind.
type runs struct {
	*fleet.Declared
	failures *Tracker
}

// trackRuns records a change of a unit, of which either version may be nil. It returns the agent that it has barred or reopened, or "".
func (d runs) trackRuns(old, unit kind.Instance) (changed string) {
	was, now := &agent.UnitStatus{}, &agent.UnitStatus{}
	if old != nil {
		was = d.Status(old)
	}
	if unit != nil {
		now = d.Status(unit)
	}
	continues := was.Phase == now.Phase && was.Starts == now.Starts && was.Fence == now.Fence
	stops := was.Phase == agent.Running && !continues
	if unitstatus.FailsToPrepare(was, now) { // which counts as a run that fails at once
		stops = true
		d.trackStart(old, false)
	}
	if stops && d.trackStop(old, now) {
		changed = was.Agent
	}
	switch {
	case now.Phase == agent.Running && !continues:
		d.trackStart(unit, old == nil)
	case now.Phase == agent.Running && was.Available() != now.Available():
		h := d.failures.lock(unit.GetNamespace())
		defer d.failures.unlock()
		if r := h.running[now.Agent][unit.GetUID()]; r != nil {
			r.available = now.Available()
		}
	case old != nil || metav1.GetControllerOfNoCopy(unit) == nil:
	case suggestsBrokenAgent(now) && now.EndedAt != nil && time.Since(now.EndedAt.Time) < failureMemory:
		// It failed before this member started.
		h := d.failures.lock(unit.GetNamespace())
		defer d.failures.unlock()
		h.avoid(familyOf(unit), now.Agent, now.EndedAt.Time)
	}
	return changed
}

// trackStart ignores a unit that names its agent, since it cannot run elsewhere. listed means that it was running when it was first seen.
func (d runs) trackStart(unit kind.Instance, listed bool) {
	needs, err := d.Needs(unit)
	if err != nil || needs.Agent != "" {
		return
	}
	s := d.Status(unit)
	r := &run{
		agent: s.Agent, began: time.Now(), available: s.Available(), template: d.templateOf(unit),
		placement: hashOf(append(unitneeds.Fitting.Values(&needs), d.Units.String())...),
	}
	if listed && s.AvailableAt != nil && s.AvailableAt.Time.Before(r.began) {
		r.began = s.AvailableAt.Time
	}
	h := d.failures.lock(unit.GetNamespace())
	defer d.failures.unlock()
	h.start(unit.GetUID(), r)
}

// trackStop records how the run of a unit has ended, and reports whether that has barred or reopened its agent.
func (d runs) trackStop(unit kind.Instance, next *agent.UnitStatus) bool {
	h := d.failures.lock(unit.GetNamespace())
	defer d.failures.unlock()
	r := h.stop(unit.GetUID(), d.Status(unit).Agent, time.Now())
	if r == nil {
		return false
	}
	before := h.barred[r.agent]
	switch {
	case next.Phase == agent.Succeeded:
		h.succeed(r, familyOf(unit))
	case suggestsBrokenAgent(next) && failedOrRetries(next):
		if !next.Ended() || metav1.GetControllerOfNoCopy(unit) != nil {
			h.avoid(familyOf(unit), r.agent, r.ended)
		}
		// Neither one unit's endless restarts nor the end of a long run show whether new units would work.
		looping := next.Phase == agent.Bound && h.countCrash(unit.GetUID(), next.Fence, r) > minVariedStreak
		if !looping && r.ended.Sub(r.began) < maxClosure {
			h.fail(r)
		}
	}
	return h.barred[r.agent] != before
}

func failedOrRetries(s *agent.UnitStatus) bool {
	return s.Phase == agent.Failed || s.Phase == agent.Bound || unitstatus.AwaitsRetry(s)
}

// familyOf returns a key that a unit shares with its predecessors and successors.
func familyOf(unit kind.Instance) string {
	if owner := metav1.GetControllerOfNoCopy(unit); owner != nil {
		return string(owner.UID) + unit.GetLabels()[agentapi.RevisionLabel]
	}
	return string(unit.GetUID())
}

func (d runs) templateOf(unit kind.Instance) uint64 {
	if spec := reflect.ValueOf(unit).Elem().FieldByName("Spec"); spec.IsValid() && !d.InSet(unit) {
		return hashOf(d.Units.String(), spec.Interface())
	}
	return hashOf(familyOf(unit))
}

func hashOf(values ...any) uint64 {
	sum := fnv.New64a()
	_ = json.NewEncoder(sum).Encode(values) // they are parts of a stored object
	return sum.Sum64()
}

// Barred returns the agents that are paused for a namespace, or closed to it.
func (t *Tracker) Barred(namespace string) (barred Counts) {
	h := t.lock(namespace)
	defer t.unlock()
	for name, bar := range h.barred {
		// A pause lasts until the controller has reviewed it, unless that is overdue.
		if time.Since(bar.Until) < pause {
			barred = barred.add(name, 1)
		}
	}
	return barred
}

// Avoided returns the agents that a unit should get only if no other has capacity.
func (t *Tracker) Avoided(unit kind.Instance) (avoided Counts) {
	h := t.lock(unit.GetNamespace())
	defer t.unlock()
	for name, failures := range h.families[familyOf(unit)] {
		avoided = avoided.add(name, failures.count)
	}
	for name, until := range h.detours {
		if h.starts < until {
			avoided = avoided.add(name, 1)
		}
	}
	return avoided
}

// Counts maps agents to positive numbers. It is usually nil.
type Counts map[string]int

func (c Counts) add(agentName string, n int) Counts {
	if c == nil {
		c = Counts{}
	}
	c[agentName] += n
	return c
}

// KeepsFailing reports whether a unit waits for its restart after enough failures to try another agent. Each move doubles that number,
// because it resets the back-off and discards the log.
func (t *Tracker) KeepsFailing(unit kind.Instance, s *agent.UnitStatus) bool {
	if s.Phase != agent.Bound || !suggestsBrokenAgent(s) || s.Policy.OnLost == agent.Stay {
		return false
	}
	loop := t.lock(unit.GetNamespace()).loops[unit.GetUID()]
	t.unlock()
	return loop.fence == s.Fence && loop.count >= minStreak<<min(loop.moves, 16)
}
