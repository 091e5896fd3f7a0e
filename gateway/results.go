package gateway

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

const (
	// A drawn request has hung after minHung without a response, if that is also slow for its set. Any other counts when it ends.
	minHung = 10 * time.Second

	// A response that has lasted for streamTime is a stream, and counts as served. It may never end.
	streamTime = 3 * time.Second

	// A client that gives up counts against a unit after patienceFactor times the usual time, within these bounds.
	minPatience, maxPatience = 250 * time.Millisecond, 900 * time.Millisecond
	patienceFactor           = 10

	// confirmPause is the minimum time between two dials of confirm.
	confirmPause = time.Second

	// avoidedFor is how long after its latest bad result a suspect is reported. With few requests, it takes long to recover.
	avoidedFor = 3 * time.Minute
)

// results counts the outcomes of a set's requests, for the reports. It does no I/O.
type results struct {
	open      []*sample  // the samples that have not been counted yet
	unblamed  unreported // the failures that are not attributed to a template
	longPolls longPolls
}

// counting is the part of a sample that concerns results.
type counting struct {
	search                *search
	replica               *replica
	against               *template // see templates.draw; nil if it was not drawn
	onCredit, fromSavings bool      // see credit

	position      int  // in results.open, from 1; 0 once it is counted
	answeredBadly bool // with a status from 500
	hung          bool // it has been counted among the drawn requests
}

// unreported has the rows of the next report. There is one for all requests, and one for each template that others were drawn against.
type unreported []row

type row struct {
	against string
	oldest  time.Time
	evidence.Counts
}

func (u *unreported) row(against string, began time.Time) *row {
	at := slices.IndexFunc(*u, func(r row) bool { return r.against == against })
	if at < 0 {
		at, *u = len(*u), append(*u, row{against: against, oldest: began})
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
		age := max(0, now.Sub(r.oldest)) // a request can begin and end while collect waits for the lock
		rows = append(rows, evidence.Row{Template: hash, Against: r.against, Age: age, Counts: r.Counts})
	}
	*u = nil
	return rows
}

func (rs *results) begin(s *sample) {
	rs.open = append(rs.open, s)
	s.position = len(rs.open)
}

// close reports whether the sample had yet to be counted.
func (rs *results) close(s *sample) bool {
	if s.position == 0 {
		return false
	}
	last := rs.open[len(rs.open)-1]
	rs.open[s.position-1], last.position = last, s.position
	rs.open[len(rs.open)-1] = nil
	rs.open, s.position = rs.open[:len(rs.open)-1], 0
	return true
}

// countLocked counts a finished attempt. A request is not evidence if it has not reached the unit, if it is invalid, or if its client
// disconnected early.
func (v *view) countLocked(a *attempt, now time.Time) {
	s, o := a.inSet.sample, a.outcome
	if !v.results.close(s) {
		return
	}
	switch {
	case !a.reachedUnit(), o.rejected(), o.abandoned() && !v.waitedLongLocked(s, now):
		s.refund()
	case o.source == fromUnit && !o.broken && o.failed():
		v.noteLocked(s, &s.replica.template.unreported, evidence.Failed)
	case !o.failed() && !o.abandoned():
		v.noteServedLocked(s, now)
	case s.replica.stopsAsPlanned():
	case o.failed():
		v.noteLocked(s, v.unansweredLocked(s.replica), evidence.Failed)
	case v.results.longPolls.explain(now.Sub(s.sentAt), now):
		v.noteDrawnLocked(s, v.unansweredLocked(s.replica), evidence.Hung)
	default:
		v.noteLocked(s, v.unansweredLocked(s.replica), evidence.Hung)
	}
}

// stopsAsPlanned relies on the view, since on its connections an agent announces a crash in the same way as a drain.
func (r *replica) stopsAsPlanned() bool {
	return r.stage == draining || r.unit.GetDeletionTimestamp() != nil
}

func (v *view) waitedLongLocked(s *sample, now time.Time) bool {
	patience := maxPatience
	if o := &v.replicas.outliers; o.knowsTime {
		patience = min(max(minPatience, patienceFactor*o.usualTime), maxPatience)
	}
	return !s.sentAt.IsZero() && now.Sub(s.sentAt) >= patience
}

func (s *sample) refund() {
	if s.onCredit && !s.late {
		s.replica.template.credit.refund(s.fromSavings)
	}
}

func (v *view) noteServedLocked(s *sample, now time.Time) {
	s.refund()
	v.noteLocked(s, &s.replica.template.unreported, evidence.Served)
	if !s.sentAt.IsZero() {
		v.results.longPolls.note(s.answeredAt.Sub(s.sentAt), v.replicas.templates.mixed, now)
	}
}

func (v *view) noteLocked(s *sample, rows *unreported, result evidence.Result) {
	rows.row("", s.search.began).Count(result, s.search.client)
	v.noteDrawnLocked(s, rows, result)
	if t := s.replica.template; result == evidence.Served {
		t.served++
	} else {
		t.failed++
		v.replicas.templates.noteFailure(s)
	}
}

func (v *view) noteDrawnLocked(s *sample, rows *unreported, result evidence.Result) {
	if s.against != nil && s.against.hash != "" && !s.hung {
		rows.row(s.against.hash, s.search.began).Count(result, s.search.client)
	}
}

// unansweredLocked returns the rows for a request without a complete response. During a rollout, the request has to wait for confirm.
func (v *view) unansweredLocked(r *replica) *unreported {
	if v.replicas.templates.mixed {
		return &r.unconfirmed
	}
	return &r.template.unreported
}

// countRejection counts a request that no unit has received. The problems of a set without a ready unit show in its status.
func (s *search) countRejection(err error) {
	response, ok := errors.AsType[*Error](err)
	if !ok || (response.Code < http.StatusInternalServerError && response.Code != http.StatusTooManyRequests) {
		return
	}
	v := s.view
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.replicas.ready) > 0 {
		v.results.unblamed.row("", s.began).Count(evidence.Failed, s.client)
	}
}

// confirmLocked starts confirm if the unit needs it.
func (s *search) confirmLocked(r *replica) {
	if len(r.unconfirmed) > 0 && !r.confirming {
		r.confirming = true
		go s.confirm(r)
	}
}

// confirm counts the requests that a unit has left unanswered against its template, if its agent can be reached. A machine that goes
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
	for _, each := range rows {
		if crashed || (reached && !r.stopsAsPlanned()) {
			r.template.row(each.against, each.oldest).Add(each.Counts)
		} else if each.against == "" {
			v.results.unblamed.row("", each.oldest).Add(each.Counts)
		}
	}
}

// collect returns the part of a report about the set, and whether a further one may follow without a request.
func (v *view) collect(now time.Time) (report evidence.SetReport, more bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.sweepLocked(now)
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

// sweepLocked counts the requests that are not worth waiting for.
func (v *view) sweepLocked(now time.Time) {
	hungAfter := max(minHung, v.replicas.outliers.slowAfter())
	for _, s := range slices.Backward(v.results.open) { // close moves the last one
		waited := now.Sub(s.sentAt)
		if t := s.replica.template; t.served == 0 && t.hash != "" {
			t.row("", now) // see evidence.Row
		}
		switch {
		case !s.answeredAt.IsZero():
			if now.Sub(s.answeredAt) >= streamTime && !s.answeredBadly {
				v.results.close(s)
				v.noteServedLocked(s, now)
			}
		case s.sentAt.IsZero(), s.hung, waited < hungAfter, v.results.longPolls.explain(waited, now):
		default:
			v.noteDrawnLocked(s, v.unansweredLocked(s.replica), evidence.Hung)
			s.hung = true
			v.replicas.templates.noteFailure(s)
			s.search.confirmLocked(s.replica)
		}
	}
}
