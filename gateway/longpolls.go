package gateway

import "time"

const (
	// minLongPoll is the shortest wait for a response that may be a long poll.
	minLongPoll = 5 * time.Second

	// A set has long polls if it serves such requests within learningTime of its first request, and before a rollout. If they begin later,
	// the set has become slow, which is considered normal only after habitTime. The set no longer has long polls after forgetTime without
	// one.
	learningTime = 2 * time.Minute
	habitTime    = time.Hour
	forgetTime   = 10 * time.Minute
)

// longPolls tracks whether a set's clients use long polls. Such clients often disconnect before the response, which is not a failure.
type longPolls struct {
	learnsUntil time.Time

	longest           time.Duration
	usualFrom, seenAt time.Time
}

// note records how long a request waited until it was served.
func (p *longPolls) note(waited time.Duration, inRollout bool, now time.Time) {
	switch {
	case inRollout:
		p.learnsUntil = now
	case p.learnsUntil.IsZero():
		p.learnsUntil = now.Add(learningTime)
	}
	if waited < minLongPoll {
		return
	}
	if now.Sub(p.seenAt) >= forgetTime {
		p.longest, p.usualFrom = 0, now
		if !now.Before(p.learnsUntil) {
			p.usualFrom = now.Add(habitTime)
		}
	}
	p.longest, p.seenAt = max(p.longest, waited), now
}

// explain reports whether a request that has waited for so long may be a long poll.
func (p *longPolls) explain(waited time.Duration, now time.Time) bool {
	return now.Sub(p.seenAt) < forgetTime && !now.Before(p.usualFrom) && waited <= p.longest+p.longest/4
}
