package gateway

import (
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	// A response is slow after slowFactor times the usual latency plus slowMargin. A request is overdue after that, but not before
	// minOverdue.
	slowFactor = 3
	slowMargin = 5 * time.Millisecond
	minOverdue = time.Second

	// abandonMargin is how much longer than usual a client must have waited for its disconnection to count against a unit.
	abandonMargin = 100 * time.Millisecond

	// The baseline is the performance of the best one in this many ready units, since a bad template can have most of them.
	bestOneIn = 8

	// minTimed is the number of responses that are needed to compute a unit's usual latency.
	minTimed = 4

	// A unit is suspected at suspectExcess failures beyond the usual, and no longer below half of that.
	suspectExcess = 4

	// A suspicion is confirmed if a unit like its siblings would have failed its trials with at most maxChance. Their requests count only
	// up to witnessSpan after the latest bad trial, since a burst of bad requests may have ended.
	maxChance   = 5e-4
	witnessSpan = 45
)

// outliers finds the units of a set that hang, fail or are slow, by comparison with the others. It does no I/O.
//
// Suspicion comes early and costs little: requests go to the siblings, except for trials. This also distinguishes a sick unit from bad
// requests, such as long polls or one client's errors, which follow to the siblings. If all units are suspects, they are treated equally
// again. Only a unit that fails its trials while its siblings serve is named in the log.
type outliers struct {
	requests int // for the set
	reviewed int // the value of requests at the latest review
	tally    tally

	// See bestOneIn.
	usualTime     time.Duration
	knowsTime     bool
	usualFailures float64

	suspects []*replica // of the ready units at the latest review

	times  []time.Duration // buffers of measure
	shares []float64
}

// tally counts a set's requests other than trials. One that hangs never becomes good.
type tally struct{ sent, good int }

// finding is a change for the log. An empty symptom means that the unit is no longer avoided.
type finding struct {
	unit    kind.Instance
	symptom symptom
}

// arrive counts a request for the set, and reviews the ready units. With many units, it does so only at every few requests.
func (o *outliers) arrive(ready []*replica, now time.Time) (findings []finding) {
	o.requests++
	if o.requests-o.reviewed <= len(ready)/8 {
		return nil
	}
	o.reviewed = o.requests
	o.measure(ready)
	o.suspects = o.suspects[:0]
	for _, r := range ready {
		wasNamed := r.named
		o.review(&r.health, now)
		if r.suspect() {
			o.suspects = append(o.suspects, r)
		} else if wasNamed {
			findings = append(findings, finding{unit: r.unit})
		}
	}
	for _, r := range o.suspects {
		switch {
		case r.named:
		case len(o.suspects) == len(ready): // trials prove nothing until a sibling serves
			r.began, r.trials, r.badTrials = o.tally, 0, 0
		case o.chance(&r.health) <= maxChance:
			r.named = true
			findings = append(findings, finding{unit: r.unit, symptom: r.symptom})
		}
	}
	return findings
}

// measure updates the baseline. A unit without a sibling to compare with is compared with its own past.
func (o *outliers) measure(ready []*replica) {
	o.times, o.shares = o.times[:0], o.shares[:0]
	steady, outdated := false, false
	for _, r := range ready {
		o.shares = append(o.shares, r.failureShare())
		switch {
		case o.failing(&r.health), r.suspect() && r.silent: // its latencies are outdated, and would make its siblings look slow forever
			outdated = true
		case r.timed >= minTimed:
			o.times = append(o.times, r.usualTime())
			steady = r.streak == 0
		}
	}
	hasBaseline := len(o.times) > 1 || steady || (outdated && len(o.times) == 1)
	if hasBaseline {
		slices.Sort(o.times)
		o.usualTime, o.knowsTime = o.times[(len(o.times)-1)/bestOneIn], true
	}
	o.usualFailures = 0
	if len(o.shares) > 1 {
		slices.Sort(o.shares)
		o.usualFailures = o.shares[(len(o.shares)-1)/bestOneIn]
	}
}

func (o *outliers) review(h *health, now time.Time) {
	if s := h.watched; s != nil && o.knowsTime && now.Sub(s.sentAt) >= max(minOverdue, o.slowAfter()) {
		o.noteDelay(h, s, overdueWeight)
	}
	if s := h.trial; s != nil && s.passesAsStream(now) {
		h.trial = nil
		h.passes++
		h.trials++
	}
	excess := h.excessFailures(o.usualFailures)
	var found symptom
	switch {
	case h.passes >= o.passesNeeded(h):
		h.suspicion, h.streak, h.recoveredAt = suspicion{}, 0, h.issued
		h.failures, h.results = 0, 0
	case h.symptom == hangs && !h.named && h.streak == 0: // one timely response refutes that, but not its failures
		h.suspicion = suspicion{}
	case h.symptom == fails && excess < suspectExcess/2: // its siblings are no better
		h.suspicion = suspicion{}
	case h.suspect():
	case h.silent && (h.streak >= suspectStreak || excess >= suspectExcess):
		found = hangs
	case h.streak >= suspectStreak:
		found = isSlow
	case excess >= suspectExcess:
		found = fails
	}
	if found != "" {
		h.suspicion = suspicion{symptom: found, began: o.tally, waitsSince: o.requests - 1, trialAt: now}
		h.badAt = h.issued
	}
}

func (s *sample) passesAsStream(now time.Time) bool {
	return !s.answeredAt.IsZero() && !s.late && now.Sub(s.answeredAt) >= streamTrial
}

// chance returns the probability of a suspect's bad trials, assuming that it is like its siblings.
func (o *outliers) chance(h *health) float64 {
	if h.badTrials < earlyTrials {
		return 1
	}
	sent := o.tally.sent - h.began.sent
	bad := max(0, sent-(o.tally.good-h.began.good))
	sent = min(sent, h.sentAtBadTrial-h.began.sent+witnessSpan)
	perTrial := float64(bad+1) / float64(sent+2) * float64(h.trials) / float64(h.badTrials)
	return math.Pow(perTrial, float64(h.badTrials))
}

func (o *outliers) slowAfter() time.Duration { return slowFactor*o.usualTime + slowMargin }

// hasty reports whether a client has disconnected too soon for that to be a failure. The clients of a fast set can have deadlines shorter
// than abandonMargin.
func (o *outliers) hasty(waited time.Duration) bool {
	if o.knowsTime && waited >= 2*o.usualTime+slowMargin {
		return false
	}
	return waited < minOverdue || len(o.shares) < 2
}

// failing reports whether a suspect fails more requests than its siblings, whatever its first symptom was.
func (o *outliers) failing(h *health) bool {
	return h.suspect() && h.excessFailures(o.usualFailures) >= suspectExcess/2
}

// passesNeeded returns how many requests in a row a suspect must serve. It need not do better than its siblings have since the suspicion
// began, or one client's errors or a slow route would keep it out.
func (o *outliers) passesNeeded(h *health) int {
	sent := o.tally.sent - h.began.sent
	bad := sent - (o.tally.good - h.began.good)
	if bad <= 0 {
		return recoveryPasses
	}
	return min(recoveryPasses, max(minPasses, sent/bad/2))
}

// assign starts a sample, whose trial field must be set. The caller then reports the sample's progress, and finally calls ended.
func (o *outliers) assign(h *health, s *sample, now time.Time) {
	h.issued++
	s.number = h.issued
	if s.trial {
		h.trial, h.trialAt = s, now
	} else {
		o.tally.sent++
	}
}

// sent records that the unit has received the whole request. Neither the dial nor an upload counts toward its latency.
func (o *outliers) sent(h *health, s *sample, now time.Time) {
	if s.settled || !s.answeredAt.IsZero() {
		return
	}
	s.sentAt = now
	if h.watched == nil && s.number > h.lateAt {
		h.watched = s
	}
}

// uploading undoes sent for a request whose body is still to come.
func (o *outliers) uploading(h *health, s *sample) {
	s.sentAt = time.Time{}
	if h.watched == s {
		h.watched = nil
	}
}

// answered notes that the response has begun. How long it then lasts does not matter.
func (o *outliers) answered(h *health, s *sample, now time.Time) {
	s.answeredAt, h.silent = now, false
	if h.watched != h.trial {
		h.watched = nil
	}
	if s.sentAt.IsZero() {
		return
	}
	if o.knowsTime && now.Sub(s.sentAt) > o.slowAfter() {
		o.noteDelay(h, s, 1)
		return
	}
	h.streak, s.late = 0, false
	if h.watched == s {
		h.watched = nil
	}
}

// ended records the outcome of a sample. A request is not evidence if the unit has not received it, or if its client disconnected early.
func (o *outliers) ended(h *health, s *sample, result outcome, delivered bool, now time.Time) {
	var waited time.Duration
	if !s.sentAt.IsZero() {
		waited = now.Sub(s.sentAt)
	}
	switch {
	case !delivered, result.rejected(), s.number <= h.recoveredAt:
	case result.abandoned() && waited >= o.usualTime+o.usualTime/4+abandonMargin:
		o.noteDelay(h, s, overdueWeight)
		h.noteResult(true)
	case result.abandoned() && o.hasty(waited):
	case result.abandoned(), result.failed(): // if all units are too slow for their clients, that is usual until a better one appears
		o.noteBad(h, s)
		h.noteResult(true)
	default:
		h.noteResult(false)
		if result.code < http.StatusBadRequest && !s.sentAt.IsZero() { // quick errors must not make the siblings look slow
			h.noteTime(s.answeredAt.Sub(s.sentAt))
		}
		o.noteServed(h, s)
	}
	s.settled = true
	if h.watched == s {
		h.watched = nil
	}
	if h.trial == s {
		h.trial = nil
	}
}

func (o *outliers) noteServed(h *health, s *sample) {
	if s.late {
		return
	}
	if !s.trial {
		o.tally.good++
	}
	if s.risked { // as a pass, it would begin a series of trials, which template.allows does not limit
		return
	}
	countsAsPass := h.suspect() && s.number > h.badAt && (!s.trial || h.trial == s)
	if countsAsPass {
		h.passes++
		h.trials++
	}
}

func (o *outliers) noteDelay(h *health, s *sample, weight int) {
	s.late = true
	if s.number > max(h.lateAt, h.recoveredAt) {
		h.streak += weight
		h.silent = s.answeredAt.IsZero()
		h.lateAt, h.watched = h.issued, nil
	}
	if h.watched == s {
		h.watched = nil
	}
	o.noteBad(h, s)
}

func (o *outliers) noteBad(h *health, s *sample) {
	if !h.suspect() || s.number <= h.badAt {
		return
	}
	h.badAt, h.passes, h.waitsSince = h.issued, 0, o.requests
	if s.trial {
		h.trials++
		h.badTrials++
		h.badSeenAt = h.trialAt
		h.sentAtBadTrial = o.tally.sent
	}
}
