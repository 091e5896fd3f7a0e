package problems

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// never is the patience of a finding that is not a problem, but keeps its object under observation.
const never time.Duration = math.MaxInt64

// postponed is the patience of a finding that does not become a problem now, but remains one if it is.
const postponed = never - 1

// maxAge is how long a list counts as current: three whole rounds.
const maxAge = 6 * roundInterval

// resumeTime is how long after a change of leader a finding continues the previous leader's problem. A reconcile needs that long to hang.
const resumeTime = 75 * time.Second

// key identifies a problem.
type key struct {
	cause   string
	object  adminapi.ProblemObject
	subject string
}

func (f *finding) key() key { return key{cause: f.Cause, object: f.Object, subject: f.subject} }

// entry is a finding that a ledger has, or had.
type entry struct {
	adminapi.Problem
	Subject string `json:"subject,omitempty"`

	patience time.Duration
	progress string
	begun    bool // it is a problem
}

func (e *entry) key() key { return key{cause: e.Cause, object: e.Object, subject: e.Subject} }

// class is a series of the metric. All findings with one key must have the same.
type class struct {
	cause    string
	severity adminapi.Severity
}

func classOf(cause string) class { return class{cause: cause, severity: SeverityOf(cause)} }

func (e *entry) class() class { return class{cause: e.Cause, severity: e.Severity} }

// isSlowToRecur reports whether a new leader needs time to find a problem again, since its own loops must fail first. The problem stays
// current meanwhile, or a restart would seem to have cured it.
func (e *entry) isSlowToRecur() bool {
	return e.Cause == ReconcileFailing || e.Cause == ReconcileHung || e.Cause == InformerFailing || e.Cause == SchedulingFailing
}

// continuesAs reports whether a finding with the same key keeps the entry's beginning.
func (e *entry) continuesAs(f *finding) bool {
	return (e.patience == never) == (f.patience == never) && (e.begun || e.progress == f.progress)
}

// ledger turns findings into problems that begin and end. It does no I/O, and is not safe for concurrent use.
//
// Each entry of scopes is either begun or in pending. Notices are only current: they have neither a history nor changes.
type ledger struct {
	scopes  map[ref]map[key]*entry // by the object that was judged; the zero ref has the findings of Facts
	pending map[*entry]bool
	counts  map[class]int      // of the current problems
	sorted  []adminapi.Problem // the current problems; nil after a change

	started   time.Time
	renewed   time.Time            // when the last whole round that has finished began
	resting   bool                 // no round is due, so the list does not age
	ended     []entry              // the latest first
	inherited map[key]entry        // current under the previous leader, and not yet found again; Ended is the change of leader
	outages   map[string]time.Time // the beginning of the last one that was recorded, by member

	changes []entry // beginnings and ends, for the caller to take
	unsaved bool
}

func newLedger(h history, now time.Time) *ledger {
	l := &ledger{
		scopes: map[ref]map[key]*entry{}, pending: map[*entry]bool{}, counts: map[class]int{},
		started: now, renewed: now, ended: h.Ended, inherited: map[key]entry{}, outages: map[string]time.Time{},
	}
	for _, e := range h.Current {
		e.Ended = cmp.Or(e.Ended, now) // an earlier change of leader may have set it
		l.inherited[e.key()] = e
		if e.isSlowToRecur() {
			l.counts[e.class()]++
		}
	}
	return l
}

// record replaces the findings of a scope. Of several with one key, the first counts.
func (l *ledger) record(scope ref, findings []finding, now time.Time) {
	before := l.scopes[scope]
	if len(before)+len(findings) == 0 {
		return
	}
	after := map[key]*entry{}
	for _, f := range findings {
		k := f.key()
		if after[k] != nil {
			continue
		}
		e := before[k]
		if e != nil && e.continuesAs(&f) {
			delete(before, k)
		} else {
			e = &entry{Subject: f.subject}
			e.Since = cmp.Or(f.Since, now)
			l.pending[e] = true
		}
		if f.Since = e.Since; e.begun && e.Problem != f.Problem {
			l.sorted = nil
		}
		e.Problem, e.patience, e.progress, after[k] = f.Problem, f.patience, f.progress, e
	}
	for _, e := range before {
		l.end(e, now)
	}
	if l.scopes[scope] = after; len(after) == 0 {
		delete(l.scopes, scope)
	}
}

// advance begins the problems that have lasted, and ends the inherited ones that were not found again.
func (l *ledger) advance(now time.Time) {
	for e := range l.pending {
		earlier, resumes := l.inherited[e.key()]
		switch {
		case e.patience == never:
			delete(l.pending, e)
		case resumes:
			l.release(earlier)
			e.Since = earlier.Since
			l.begin(e)
		case e.patience == 0 || now.Sub(e.Since) >= e.patience:
			l.begin(e)
			l.note(*e)
		}
	}
	for _, e := range l.inherited {
		if now.Sub(l.started) >= resumeTime {
			l.release(e)
			l.note(e)
		}
	}
	if len(l.changes) > 0 {
		l.ended = trim(l.ended, now)
	}
}

// release forgets an inherited entry.
func (l *ledger) release(e entry) {
	delete(l.inherited, e.key())
	if e.isSlowToRecur() {
		l.counts[e.class()]--
		l.sorted = nil
	}
}

func (l *ledger) begin(e *entry) {
	delete(l.pending, e)
	e.begun, l.sorted = true, nil
	l.counts[e.class()]++
}

func (l *ledger) end(e *entry, now time.Time) {
	delete(l.pending, e)
	if e.begun {
		e.Ended, l.sorted = now, nil
		l.counts[e.class()]--
		l.note(*e)
	}
}

// note records a beginning or an end.
func (l *ledger) note(e entry) {
	if e.Severity == adminapi.Notice {
		return
	}
	l.changes, l.unsaved = append(l.changes, e), true
	if !e.Ended.IsZero() {
		l.ended = append(l.ended, e)
	}
}

// recordOutage adds the lost quorum of a member afterwards, unless the history has it or a later one.
func (l *ledger) recordOutage(member string, o Outage) {
	e := entry{Problem: lostQuorum(member, true).Problem}
	e.Since = o.Since
	covers := func(other entry) bool { return other.key() == e.key() && !other.Since.Before(o.Since) }
	if !o.Since.After(l.outages[member]) || slices.ContainsFunc(l.ended, covers) {
		return
	}
	l.outages[member] = o.Since
	l.note(e)
	e.Ended = o.Ended
	l.note(e)
}

// outdated returns the problem of a list that has not been renewed in time. Readers ask for it, since no round can report its own delay.
func (l *ledger) outdated(now time.Time) (_ adminapi.Problem, isOutdated bool) {
	f := found(ListOutdated, cluster, "the list of problems has not been renewed since "+timestamp(l.renewed)+", so it may be incomplete")
	f.Since = l.renewed.Add(maxAge)
	return f.Problem, !l.resting && now.After(f.Since)
}

// recordDelay adds the time for which the list has been outdated afterwards, if there was any.
func (l *ledger) recordDelay(now time.Time) {
	if p, isOutdated := l.outdated(now); isOutdated {
		e := entry{Problem: p}
		l.note(e)
		e.Ended = now
		l.note(e)
	}
}

// current returns the problems in the order of a list. The caller must not change them.
func (l *ledger) current() []adminapi.Problem {
	if l.sorted == nil {
		l.sorted = []adminapi.Problem{}
		for _, e := range l.begun() {
			l.sorted = append(l.sorted, e.Problem)
		}
		for _, e := range l.inherited {
			if e.isSlowToRecur() {
				e.Ended, e.Message = time.Time{}, e.Message+" (not yet checked since the controllers have restarted)"
				l.sorted = append(l.sorted, e.Problem)
			}
		}
		slices.SortFunc(l.sorted, compare)
	}
	return l.sorted
}

func (l *ledger) begun() (all []entry) {
	for _, entries := range l.scopes {
		for _, e := range entries {
			if e.begun {
				all = append(all, *e)
			}
		}
	}
	return all
}

// recent returns the problems that have ended, as far as this leader knows.
func (l *ledger) recent(now time.Time) []adminapi.Problem {
	ended := slices.Clone(l.ended)
	for _, e := range l.inherited {
		if !e.isSlowToRecur() {
			ended = append(ended, e)
		}
	}
	return problemsOf(trim(ended, now))
}

// history returns the state for the next leader.
func (l *ledger) history(now time.Time) history {
	current := slices.DeleteFunc(l.begun(), func(e entry) bool { return e.Severity == adminapi.Notice })
	current = slices.AppendSeq(current, maps.Values(l.inherited))
	return history{Current: trim(current, now), Ended: slices.Clone(l.ended)}
}

// compare orders a list.
func compare(a, b adminapi.Problem) int {
	rank := func(s adminapi.Severity) int {
		return slices.Index([]adminapi.Severity{adminapi.Failure, adminapi.Warning, adminapi.Notice}, s)
	}
	return cmp.Or(rank(a.Severity)-rank(b.Severity), cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Object.Resource, b.Object.Resource),
		cmp.Compare(a.Object.Namespace, b.Object.Namespace), cmp.Compare(a.Object.Name, b.Object.Name), cmp.Compare(a.Message, b.Message))
}
