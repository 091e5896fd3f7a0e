package avoidance

import (
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	// pause keeps a suspected agent from failing a whole queue before the first results of other agents arrive.
	pause = 5 * time.Second

	minClosure = 30 * time.Second // it doubles each time
	maxClosure = 10 * time.Minute

	failureMemory = 2 * maxClosure
	healthyRun    = time.Minute // a unit that has run for this long is not in a crash loop

	// MaxAvoided limits the agents that a unit avoids. If units fail on more, the cause is unlikely to be a machine.
	MaxAvoided  = 16
	maxCompared = 1024 // running units
)

// runHistory records the recent results of one namespace's units on each agent. Namespaces share nothing, so that no tenant can affect the
// placement of another's units. It is not safe for concurrent use.
type runHistory struct {
	running map[string]map[types.UID]*run // by agent
	results []*run                        // the latest that have succeeded or failed
	starts  int

	// These are by agent. Each key of detours and barred is one of streaks.
	streaks map[string]*streak
	detours map[string]int              // other agents are preferred until starts has this value, to get results to compare with
	barred  map[string]agentapi.Closure // a Count of 0 is a pause

	families map[string]map[string]tally // failures by familyOf, and by agent
	loops    map[types.UID]crashLoop
}

type tally struct {
	count int
	last  time.Time
}

// crashLoop counts the short runs in a row that a unit has failed in its binding, and the earlier bindings in which it did so.
type crashLoop struct {
	tally
	fence int64
	moves int
}

func newRunHistory() *runHistory {
	return &runHistory{
		running: map[string]map[types.UID]*run{}, streaks: map[string]*streak{}, detours: map[string]int{},
		barred: map[string]agentapi.Closure{}, families: map[string]map[string]tally{}, loops: map[types.UID]crashLoop{},
	}
}

func (h *runHistory) start(unit types.UID, r *run) {
	if h.running[r.agent] == nil {
		h.running[r.agent] = map[types.UID]*run{}
	}
	h.running[r.agent][unit] = r
	h.starts++
}

// stop returns the run that has ended, or nil.
func (h *runHistory) stop(unit types.UID, agentName string, now time.Time) *run {
	r := h.running[agentName][unit]
	if r != nil {
		r.ended = now
		delete(h.running[agentName], unit)
	}
	return r
}

func (h *runHistory) addResult(r *run) {
	h.results = append(h.results[max(0, len(h.results)+1-maxSamples):], r)
}

func (h *runHistory) succeed(r *run, family string) {
	h.addResult(r)
	delete(h.families[family], r.agent)
	if s := h.streaks[r.agent]; s != nil && !s.predates(r) {
		h.endStreak(r.agent)
	}
}

// countCrash notes a failure of a unit that restarts in place, and returns how many it has had in a row.
func (h *runHistory) countCrash(unit types.UID, fence int64, r *run) int {
	loop, known := h.loops[unit]
	switch {
	case !known, r.ended.Sub(r.began) >= healthyRun:
		loop = crashLoop{fence: fence}
	case loop.fence != fence:
		loop = crashLoop{fence: fence, moves: loop.moves + 1}
	}
	loop.tally = tally{loop.count + 1, r.ended}
	h.loops[unit] = loop
	return loop.count
}

// avoid makes the units of a family prefer other agents.
func (h *runHistory) avoid(family, agentName string, now time.Time) {
	agents := h.families[family]
	if agents == nil {
		agents = map[string]tally{}
		h.families[family] = agents
	}
	if before, known := agents[agentName]; known || len(agents) < MaxAvoided {
		agents[agentName] = tally{before.count + 1, now}
	}
}

func (h *runHistory) fail(r *run) {
	r.failed = true
	if h.streaks[r.agent] == nil || h.hasRecovered(r.agent, r.ended) {
		h.endStreak(r.agent)
		h.streaks[r.agent] = newStreak(r.began)
	}
	s := h.streaks[r.agent]
	s.add(r)
	if s.length <= 2*minVariedStreak { // or a broken agent would displace the results of all others
		h.addResult(r)
	}
	if s.length < minStreak {
		return
	}
	if len(h.detours) < MaxAvoided {
		h.detours[r.agent] = h.starts + min(s.length, maxSamples)
	}
	if h.barred[r.agent].Until.After(r.ended) {
		return
	}
	// An agent that has been closed stays under suspicion while the others happen to have failures too.
	if verdict := h.review(r.agent, r.ended); verdict == suspected || (verdict == blameless && s.closures > 0) {
		h.barred[r.agent] = agentapi.Closure{Until: r.ended.Add(pause)}
	}
}

// hasRecovered reports whether a unit that an agent started during its streak works.
func (h *runHistory) hasRecovered(agentName string, now time.Time) bool {
	s := h.streaks[agentName]
	for _, r := range h.running[agentName] {
		if !s.predates(r) && s.works(r, now) {
			return true
		}
	}
	return false
}

// review judges an agent's streak, and closes the agent if it is the cause.
func (h *runHistory) review(agentName string, now time.Time) blame {
	s := h.streaks[agentName]
	verdict := s.judge(h.comparableRuns(), now)
	if verdict == proven {
		h.barred[agentName] = agentapi.Closure{Until: now.Add(min(minClosure<<min(s.closures, 8), maxClosure)), Count: s.closures + 1}
		s.closures++
		s.first = now // the next closure needs new evidence
	}
	return verdict
}

// comparableRuns returns runs of the agents that have no long streak, so that two broken agents do not excuse each other.
func (h *runHistory) comparableRuns() []*run {
	failing := func(name string) bool { return h.streaks[name] != nil && h.streaks[name].length >= minStreak }
	runs := slices.DeleteFunc(slices.Clone(h.results), func(r *run) bool { return failing(r.agent) })
	for name, running := range h.running {
		if len(runs) >= maxCompared {
			break
		}
		if !failing(name) {
			runs = slices.AppendSeq(runs, maps.Values(running))
		}
	}
	return runs
}

// advance ends an agent's closure or pause if it is over. A closure may follow a pause.
func (h *runHistory) advance(agentName string, now time.Time) {
	bar, barred := h.barred[agentName]
	if !barred || bar.Until.After(now) {
		return
	}
	delete(h.barred, agentName)
	if h.hasRecovered(agentName, now) {
		h.endStreak(agentName)
	} else if bar.Count == 0 {
		h.review(agentName, now)
	}
}

// adopt takes over a closure that another member or an earlier process has decided.
func (h *runHistory) adopt(agentName string, c agentapi.Closure, now time.Time) {
	if h.streaks[agentName] == nil {
		h.streaks[agentName] = newStreak(now)
	}
	if s := h.streaks[agentName]; c.Count > 0 {
		s.closures, s.last = c.Count, now
		c.Until = now.Add(min(c.Until.Sub(now), maxClosure)) // the clock may have been set back
		h.barred[agentName] = c
	}
}

func (h *runHistory) endStreak(agentName string) {
	delete(h.streaks, agentName)
	delete(h.detours, agentName)
	delete(h.barred, agentName)
}

// prune drops old entries, and reports whether nothing is left.
func (h *runHistory) prune(now time.Time) (empty bool) {
	old := func(t time.Time) bool { return now.Sub(t) > failureMemory }
	for name, s := range h.streaks {
		if old(s.last) {
			h.endStreak(name)
		}
	}
	maps.DeleteFunc(h.families, func(_ string, agents map[string]tally) bool {
		maps.DeleteFunc(agents, func(_ string, t tally) bool { return old(t.last) })
		return len(agents) == 0
	})
	maps.DeleteFunc(h.loops, func(_ types.UID, l crashLoop) bool { return old(l.last) })
	maps.DeleteFunc(h.detours, func(_ string, until int) bool { return until <= h.starts })
	maps.DeleteFunc(h.running, func(_ string, runs map[types.UID]*run) bool { return len(runs) == 0 })
	h.results = slices.DeleteFunc(h.results, func(r *run) bool { return old(r.ended) })
	return len(h.running)+len(h.results)+len(h.streaks)+len(h.families)+len(h.loops) == 0
}
