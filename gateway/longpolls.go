package gateway

import "time"

const (
	// minLongPoll is the least wait for a response that may be a long poll.
	minLongPoll = 5 * time.Second

	// A set has long polls if it serves such requests within learningTime of its first, and before a rollout. If they begin later, it has
	// become slow, which is taken for normal only after habitTime. It no longer has them after forgetTime without one.
	learningTime = 2 * time.Minute
	habitTime    = time.Hour
	forgetTime   = 10 * time.Minute
)

// longPolls knows whether a set's clients are used to waiting. Those often leave before the response, and nothing is wrong with that.
type longPolls struct {
	learnsUntil time.Time

	longest           time.Duration
	usualFrom, seenAt time.Time
}

// note takes how long a request has waited until it was served.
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
