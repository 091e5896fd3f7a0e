package gateway

import (
	"math/bits"
	"time"
)

// symptom is the reason why a unit is avoided.
type symptom string

const (
	hangs  symptom = "it does not respond"
	fails  symptom = "it fails requests"
	isSlow symptom = "it is much slower than its siblings"
)

const (
	window = 64 // the number of results that a health keeps: the bits of a uint64

	// A unit is suspected when its streak reaches suspectStreak. A slow response adds 1, and an overdue request overdueWeight.
	suspectStreak = 6
	overdueWeight = 3

	// A suspect gets a trial after earlyGap requests for the set, and after lateGap once earlyTrials have gone badly. So a sick unit fails
	// less than 1% of them at any rate. With few requests, sparseGap is enough after sparsePause.
	earlyTrials = 2
	earlyGap    = 3
	lateGap     = 150
	sparseGap   = 20
	sparsePause = 2 * time.Minute

	// trialPause is how long a trial without a response delays the next one. It protects a busy set's clients from a unit that hangs.
	trialPause = 10 * time.Second

	// streamTrial is how long a trial's response must last for the trial to count as passed, since a stream may never end.
	streamTrial = time.Second

	// recoveryPasses is how many requests in a row a suspect must serve to recover, and minPasses is that number when its siblings do
	// worst. A good trial is immediately followed by the next.
	recoveryPasses = 20
	minPasses      = 4
)

// sample is a request to a unit, as recorded for the unit's health.
type sample struct {
	number int // in the order of the unit's requests, from 1
	trial  bool

	sentAt     time.Time // when the unit had received the whole request; zero during an upload
	answeredAt time.Time
	late       bool // its response was slow, or is overdue
	settled    bool // it has its result

	// Where its results go. Both are discarded if the request is no reason to avoid a unit.
	outliers *outliers
	health   *health

	counting
}

// health is a gateway's evidence about one unit. It does no I/O. The zero value has no evidence.
type health struct {
	issued int // the latest sample's number

	// Samples up to these numbers were already in flight at the latest delay, bad result or recovery. Requests that stall or break together
	// are one piece of evidence, not many.
	lateAt, badAt, recoveredAt int

	failures uint64 // a bit for each of the latest results
	results  int    // up to window

	times   [16]time.Duration // the latencies of the latest successful responses
	timed   int
	streak  int     // of delays since the last timely response
	silent  bool    // the latest of them has had no response
	watched *sample // the oldest request since the latest response or delay; may be nil

	suspicion
}

// suspicion is zero for a unit that gets its share of the requests.
type suspicion struct {
	symptom symptom
	named   bool  // the trials have confirmed it, so the log names the unit
	began   tally // the set's tally when the suspicion began

	trial             *sample // the latest, until it has passed or failed; may be nil
	trialAt           time.Time
	badSeenAt         time.Time // of the latest trial that has gone badly, unless the unit has restarted
	waitsSince        int       // the set's number of requests at the latest bad result
	passes            int       // in a row
	trials, badTrials int
	sentAtBadTrial    int // of the set's tally
}

func (h *health) suspect() bool { return h.symptom != "" }

// useless reports whether a request should rather wait for a sibling to wake.
func (h *health) useless() bool {
	const lastFour = 0b1111
	return (h.symptom == hangs && h.streak > suspectStreak) || h.failures&lastFour == lastFour
}

// needsSubstitute reports whether a sleeping sibling should wake. Two long polls in a row are not enough for that.
func (h *health) needsSubstitute() bool { return h.suspect() && (h.symptom != hangs || h.useless()) }

// troubled reports whether there is any evidence against the unit.
func (h *health) troubled() bool { return h.suspect() || h.failures != 0 || h.streak > 0 }

func (h *health) noteResult(failed bool) {
	h.results = min(h.results+1, window)
	h.failures <<= 1
	if failed {
		h.failures |= 1
	}
}

func (h *health) failureShare() float64 {
	return float64(bits.OnesCount64(h.failures)) / float64(max(1, h.results))
}

// excessFailures returns by how many failures the unit exceeds twice the usual share.
func (h *health) excessFailures(usual float64) float64 {
	return float64(bits.OnesCount64(h.failures)) - 2*usual*float64(h.results)
}

func (h *health) noteTime(d time.Duration) {
	h.times[h.timed%len(h.times)] = d
	h.timed++
}

// usualTime returns approximately the 90th percentile of the response latency.
func (h *health) usualTime() time.Duration {
	var longest, second time.Duration
	for _, d := range h.times {
		longest, second = max(longest, d), max(second, min(longest, d))
	}
	if h.timed < len(h.times) {
		return longest
	}
	return second
}

// trialDue reports whether the unit is due for a trial, given the set's total number of requests. If it is certain that the unit is
// sick, it gets no early trials, which serve to refute a suspicion.
func (h *health) trialDue(requests int, certain bool, now time.Time) bool {
	waited, paused := requests-h.waitsSince, now.Sub(h.trialAt)
	switch {
	case !h.suspect():
		return false
	case h.trial != nil && !h.trial.late && paused < trialPause: // a trial is in flight
		return false
	case h.passes > 0:
		return true
	case h.badTrials < earlyTrials && !certain:
		return waited > earlyGap
	case h.streak >= suspectStreak && paused < trialPause:
		return false
	}
	return waited > lateGap || (waited > sparseGap && paused >= sparsePause)
}

// restart records that the unit has become ready again. Its template may be the cause of its failures, so a suspect stays one, but is due
// for trials immediately.
func (h *health) restart() {
	h.recoveredAt, h.lateAt = h.issued, h.issued
	h.streak, h.silent, h.watched = 0, false, nil
	if h.suspect() {
		h.trial, h.passes, h.badSeenAt = nil, 1, time.Time{}
	}
}
