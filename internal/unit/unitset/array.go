package unitset

import (
	"cmp"
	"slices"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/indexes"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// maxBacklog is how many more finished units than spec.replicas may wait for their removal before an array starts no further index.
const maxBacklog = 1000

// array plans a set that has a number of completions. It keeps these invariants:
//
//   - An index has at most one unit, because that is named after it.
//   - A unit keeps its finalizer until the stored status has its result. So an index that has finished has a unit, or is in the record, or
//     both. Creations are planned from units that were read before the set, and so never repeat one.
//   - What cannot be undone follows the stored status, never the one that is about to be written. The record only grows, and an array
//     that stops never resumes, so a stale status can only delay a step.
//   - The lowest free index starts first. So the record has at most one gap for each active or failed unit.
type array struct {
	*actions
	completions int
	stored      record // as in the set's status
	next        record // with the results of the units that have ended since
	was         string // the stored reason of the conditions

	indexed  []*member // the units whose names have an index of the array
	pending  []*member // those whose indexes have not finished; each takes up one of spec.replicas
	backlog  []*member // those that have finished, and are to be removed
	failures []*member // those of the failed indexes
}

// record holds the indexes that have finished.
type record struct{ succeeded, failed indexes.Set }

func (r record) has(index int) bool { return r.succeeded.Has(index) || r.failed.Has(index) }

// planArray is decide for an array, which has no rollouts.
func planArray(s *snapshot) *plan {
	known := &assessment{snapshot: s, status: s.set.Status, current: &recordRevision(&set{Spec: s.set.Spec}).History[0]}
	known.status.Conditions = slices.Clone(known.status.Conditions)
	known.classifyReady()

	a := &array{actions: &actions{assessment: known}, completions: int(*s.set.Spec.Completions), was: reasonOf(&s.set.Status)}
	if stored := s.set.Status.Array; stored != nil {
		a.stored = record{indexes.Parse(stored.SucceededIndexes, a.completions), indexes.Parse(stored.FailedIndexes, a.completions)}
	}
	a.countUnits()
	a.collectResults()

	reason := a.reason()
	a.settle(reason)
	if reason == agentapi.Running {
		a.start()
	}
	if reason == agentapi.Running || reason == agentapi.Suspended {
		a.shrink()
	}

	a.report(reason)
	return &plan{actions: a.actions}
}

// index returns the index in a unit's name, which unlike its label cannot change, or -1.
func (a *array) index(m *member) int {
	if index := rollout.Ordinal(a.set.Name, m.unit.GetName()); index < a.completions {
		return index
	}
	return -1
}

// collectResults fills in next and the lists of units.
func (a *array) collectResults() {
	var succeeded, failed []int
	for _, m := range a.members {
		index := a.index(m)
		if index < 0 { // a user has made the array its owner
			if isHeld(m.unit) {
				a.edits = append(a.edits, edit{member: m, release: true})
			}
			continue
		}
		a.indexed = append(a.indexed, m)
		switch {
		case a.stored.failed.Has(index):
			a.failures = append(a.failures, m)
		case a.stored.succeeded.Has(index):
			a.backlog = append(a.backlog, m)
		case m.is(unitstate.Succeeded):
			succeeded, a.backlog = append(succeeded, index), append(a.backlog, m)
		case m.status.Ended() && !a.withdrawn(m):
			failed, a.failures = append(failed, index), append(a.failures, m)
		default:
			a.pending = append(a.pending, m)
		}
	}
	a.next = record{a.stored.succeeded.Union(indexes.Of(succeeded...)), a.stored.failed.Union(indexes.Of(failed...))}
}

// withdrawn reports whether a unit is over without a result. Either the array has canceled it, or it was deleted and its index may start
// again. That is not so for a member of a gang, which cannot start alone, nor after the last of Policy.MaxStarts.
func (a *array) withdrawn(m *member) bool {
	s := m.status
	if m.is(unitstate.Canceled) && stops(a.was) {
		return true
	}
	stopped := m.is(unitstate.Canceled | unitstate.Waiting)
	exhausted := unitstatus.Exhausted(s)
	return m.deleted && stopped && !m.canceled && !m.ganged && !exhausted
}

// reason returns the state of the array, as the reason of its conditions.
func (a *array) reason() string {
	spec := &a.set.Spec
	succeeded, failed := a.next.succeeded.Len(), a.next.failed.Len()
	idle := !slices.ContainsFunc(a.pending, func(m *member) bool { return !m.status.Ended() && !a.withdrawn(m) })
	failing := a.was == agentapi.Failing || (a.was != agentapi.Canceling && failed > int(spec.MaxFailedIndexes))
	switch {
	case hasEnded(a.was):
		return a.was
	case succeeded == a.completions:
		return agentapi.Complete
	case succeeded+failed >= a.completions, failing && idle:
		return agentapi.IndexesFailed
	case failing:
		return agentapi.Failing
	case spec.Canceled && idle:
		return agentapi.Canceled
	case spec.Canceled:
		return agentapi.Canceling
	case spec.Suspended:
		return agentapi.Suspended
	}
	return agentapi.Running
}

func hasEnded(reason string) bool {
	return reason == agentapi.Complete || reason == agentapi.IndexesFailed || reason == agentapi.Canceled
}

func stops(reason string) bool {
	return reason == agentapi.Failing || reason == agentapi.Canceling || hasEnded(reason)
}

// settle passes the array's state on to its active units, and removes the others as far as they have not failed and are not kept.
func (a *array) settle(reason string) {
	kept := a.keepSuccesses()
	for _, m := range a.indexed {
		index := a.index(m)
		switch over := (a.stored.has(index) && m.status.Ended()) || a.withdrawn(m); {
		case !over && m.active():
			a.direct(m, reason)
		case !over:
		case m.ganged && !hasEnded(a.was): // the scheduler counts it if it has to place another member again
		case a.awaitsArchive(m):
			a.archives = append(a.archives, m)
		case isHeld(m.unit):
			a.edits = append(a.edits, edit{member: m, release: true})
		case m.deleted, a.stored.failed.Has(index), a.keepsData(m), slices.Contains(kept, m):
		default:
			a.retire(m)
		}
	}
}

// direct suspends, resumes or cancels an active unit.
func (a *array) direct(m *member, reason string) {
	want := reason
	switch {
	case stops(a.was), a.stored.has(a.index(m)): // the latter is from a request that arrived long after its retry
		want = agentapi.Canceled
	case stops(reason), reason == agentapi.Suspended && unitstatus.OnLastStart(m.status):
		return
	}
	if m.unit.GetAnnotations()[agentapi.ArrayAnnotation] != want {
		a.edits = append(a.edits, edit{member: m, want: want})
	}
}

// start creates the units of the lowest indexes that have none.
func (a *array) start() {
	free := min(int(a.status.DesiredReplicas)-len(a.pending), maxBatch)
	if free <= 0 || a.backlogged() {
		return
	}
	pending := make([]int, len(a.pending))
	for i, m := range a.pending {
		pending[i] = a.index(m)
	}
	for index := range indexes.Of(pending...).Union(a.next.succeeded).Union(a.next.failed).Missing(a.completions) {
		if a.creations = append(a.creations, creation{revision: a.current, index: index}); len(a.creations) == free {
			return
		}
	}
}

func (a *array) backlogged() bool { return len(a.backlog) >= maxBacklog+int(a.status.DesiredReplicas) }

// shrink deletes queued units beyond spec.replicas, the highest first. Those that have started may finish.
func (a *array) shrink() {
	surplus := count(a.pending, (*member).active) - a.status.DesiredReplicas
	if surplus <= 0 {
		return
	}
	queued := filter(a.pending, func(m *member) bool {
		return m.active() && m.status.Agent == "" && m.status.Starts == 0 && m.extended().Retries == 0
	})
	slices.SortFunc(queued, func(x, y *member) int { return cmp.Compare(a.index(y), a.index(x)) })
	for _, m := range queued[:min(int(surplus), len(queued))] {
		a.remove(m, forUnstarted)
	}
	a.edits = slices.DeleteFunc(a.edits, edit.removed)
}
