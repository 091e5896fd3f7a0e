package gateway

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

const (
	// A client that leaves within minPatience may have changed its mind; see evidence.Abandoned.
	minPatience = 250 * time.Millisecond

	// openAfter is how long a request must have lasted to be reported as open. That makes a rollout wait, which short ones should not.
	openAfter = 2 * time.Second

	// confirmPause is the minimum time between two dials of confirm.
	confirmPause = time.Second

	// avoidedFor is how long after its latest bad result a suspect is reported. With few requests, it takes long to recover.
	avoidedFor = 3 * time.Minute
)

// results counts the outcomes of a set's requests, for the reports. It does no I/O.
//
// A request is counted once for its set, when it ends, by what its client got. If it was drawn, its first attempt is also counted for the
// comparison of the templates, so that a sibling that serves a repetition hides nothing.
type results struct {
	open     map[*sample]struct{} // the attempts that have not ended
	unblamed unreported           // the requests that show nothing about a template
	due      bool                 // a request has been counted since the last report
}

// counting is the part of a sample that concerns results.
type counting struct {
	search  *search
	replica *replica
	against *template // see templates.draw; nil if it was not drawn
	risked  bool      // see template.allows

	answeredBadly bool // with a status from 500
}

// unreported has the rows of the next report. There is one for all requests, and one for each template that others were drawn against.
type unreported []row

type row struct {
	evidence.Row
	oldest time.Time // see Age
}

func (u *unreported) row(against string, began time.Time) *row {
	at := slices.IndexFunc(*u, func(r row) bool { return r.Against == against })
	if at < 0 {
		at, *u = len(*u), append(*u, row{Row: evidence.Row{Against: against}, oldest: began})
	}
	r := &(*u)[at]
	if began.Before(r.oldest) {
		r.oldest = began
	}
	return r
}

// take appends the rows to those of a report.
func (u *unreported) take(rows []evidence.Row, hash string, now time.Time) []evidence.Row {
	for _, r := range *u {
		r.Template, r.Age = hash, max(0, now.Sub(r.oldest)) // a request can begin and end while collect waits for the lock
		rows = append(rows, r.Row)
	}
	*u = nil
	return rows
}

// resultOf returns the result of the request or of its latest attempt. That tells nothing about the unit that it has reached if it was
// invalid, or if a planned stop has cut it short. Neither is a failure.
func (s *search) resultOf(o outcome, waited time.Duration) (result evidence.Result, tells bool) {
	r := s.reached
	switch cutByUnit := o.failed() && !o.complete() && !s.severed; {
	case o.limited():
		return evidence.Failed, false
	case o.source == "", o.rejected(): // Target.Starting has no source
		return evidence.Served, false
	case r != nil && cutByUnit && r.stopsAsPlanned():
		return evidence.Served, false
	case o.abandoned() && waited < minPatience:
		return evidence.Abandoned, r != nil
	case o.abandoned():
		return evidence.Hung, r != nil
	case o.failed():
		return evidence.Failed, r != nil
	}
	return evidence.Served, r != nil
}

// stopsAsPlanned relies on the view, since on its connections an agent announces a crash in the same way as a drain.
func (r *replica) stopsAsPlanned() bool {
	return r.stage == draining || r.unit.GetDeletionTimestamp() != nil
}

// end ends a search, and reports whether it has counted the request. It counts none for a set that may not exist, since clients can invent
// names.
func (s *search) end(o outcome) (counted bool) {
	v := s.view
	defer v.leave()
	v.mu.Lock()
	defer v.mu.Unlock()
	if exists := s.exists || s.attempts > 0 || v.exists; !exists || !s.counted {
		return false
	}

	rows := &v.results.unblamed
	result, tells := s.resultOf(o, time.Since(s.began))
	if tells {
		rows = &v.replicas.templates.named(s.reached.template.hash).unreported // a report may have pruned it since the attempt
	}
	rows.row("", s.began).Count(result)
	v.results.due = true
	return true
}

// countAttemptLocked counts an attempt that has ended for its template.
func (v *view) countAttemptLocked(a *attempt, now time.Time) {
	s, r, search := a.inSet.sample, a.inSet.replica, a.inSet.search
	delete(v.results.open, s)
	search.reached = nil

	// An agent that shuts down can break its connections too, but has announced that.
	search.severed = a.conn != nil && a.conn.cut.Load() && !a.endpoint.isDraining()
	if a.reachedUnit() || a.outcome.abandoned() { // a dial stalls if the unit's listen queue is full
		search.reached = r
	}

	t := r.template
	result, tells := search.resultOf(a.outcome, now.Sub(a.inSet.began))
	if s.risked && result == evidence.Served {
		t.risked--
	}
	if a.outcome.abandoned() && search.avoids {
		t.abandoned++
	}

	// A unit may be ready before it listens, which harms nobody while a sibling serves. So a refusal counts only if the request fails.
	if errors.Is(a.err, errRefused) && !r.stopsAsPlanned() {
		search.reached = r
	}
	switch {
	case !tells:
		return
	case result == evidence.Served:
		t.served++
		t.failedAlone = 0
	default:
		t.failed++
		if !v.replicas.templates.mixed {
			t.failedAlone++
		}
		v.replicas.templates.failing = t
	}

	switch {
	case s.against == nil || s.against.hash == "":
	case a.outcome.complete():
		t.row(s.against.hash, search.began).Count(result)
	default:
		r.unconfirmed.row(s.against.hash, search.began).Count(result)
		search.confirmLocked(r)
	}
}

// confirmLocked starts confirm if the unit needs it.
func (s *search) confirmLocked(r *replica) {
	if len(r.unconfirmed) > 0 && !r.confirming {
		r.confirming = true
		go s.confirm(r)
	}
}

// confirm counts the drawn attempts that a unit has left unanswered against its template, if its agent can be reached. A machine that goes
// silent fails many requests at once, which would stop a good rollout.
func (s *search) confirm(r *replica) {
	v := s.view
	for {
		v.mu.Lock()
		rows, unit, wasReady := r.unconfirmed, r.unit, r.stage == ready
		r.unconfirmed, r.confirming = nil, len(rows) > 0
		v.mu.Unlock()
		if len(rows) == 0 {
			return
		}
		reached := false
		if wasReady {
			ctx, cancel := context.WithTimeout(v.ctx, slowDial)
			err := s.touch(ctx, unit)
			cancel()
			reached = agentResponded(err)
		}
		v.mu.Lock()
		v.settleLocked(r, rows, reached)
		v.mu.Unlock()
		s.gateway.reporter.schedule()
		rungroup.Sleep(v.ctx, confirmPause)
	}
}

func agentResponded(dialErr error) bool {
	return dialErr == nil || errors.Is(dialErr, errRefused) || errors.Is(dialErr, errUnreachable)
}

func (v *view) settleLocked(r *replica, rows unreported, reached bool) {
	status := v.source.status(r.unit)
	crashed := r.stage == failing || (status.Ended() && !status.AgentLost && status.Reason != unitstate.ReasonLost)
	if crashed || (reached && !r.stopsAsPlanned()) {
		for _, each := range rows {
			r.template.row(each.Against, each.oldest).Add(each.Counts)
		}
	}
}

// collect returns the part of a report about the set, and whether a further one may follow without a request.
func (v *view) collect(now time.Time) (report evidence.SetReport, more bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.noteOpenLocked(now)
	v.results.due = false
	report = evidence.SetReport{Namespace: v.set.Namespace, Name: v.set.Name, Rows: v.results.unblamed.take(nil, "", now)}
	for _, t := range v.replicas.templates.all {
		report.Rows = t.take(report.Rows, t.hash, now)
	}
	v.replicas.templates.prune(v.results.open)
	report.Rows = report.Rows[:min(len(report.Rows), evidence.MaxRows)]
	for _, r := range v.replicas.outliers.suspects {
		isAvoided := r.named && r.stage == ready && now.Sub(r.badSeenAt) < avoidedFor
		if isAvoided && len(report.Avoided) < evidence.MaxAvoided {
			report.Avoided = append(report.Avoided, evidence.Avoided{Unit: r.unit.GetName(), Reason: string(r.symptom)})
		}
	}
	return report, len(v.results.open)+len(report.Avoided) > 0
}

// noteOpenLocked adds the ages of the open requests to the next report. An upload has none, since its client sets the pace.
func (v *view) noteOpenLocked(now time.Time) {
	for s := range v.results.open {
		t, age := s.replica.template, now.Sub(cmp.Or(s.answeredAt, s.sentAt, now))
		if age < openAfter || s.answeredBadly {
			continue
		}
		r := t.row("", now)
		if !s.answeredAt.IsZero() {
			r.Streaming = max(r.Streaming, age)
			continue
		}
		r.Unanswered = max(r.Unanswered, age)
		if t.served == 0 { // it may hang, and the client may never give up
			v.replicas.templates.failing = t
		}
	}
}
