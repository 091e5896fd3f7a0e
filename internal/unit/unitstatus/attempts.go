package unitstatus

import (
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// UnarchivedAttempt returns the number of the failed attempt that a status describes, from 1. It returns 0 if there is none, or if
// Units.ArchiveAttempt has taken it.
func UnarchivedAttempt(s *agent.UnitStatus) int32 {
	e := Extended(s)
	number := e.Retries
	switch {
	case Is(s, unitstate.Failed) && s.Agent != "":
		number++
	case AwaitsRetry(s):
	case Is(s, unitstate.Failed|unitstate.Canceled) && e.LastStop != nil && unitstate.IsFailure(e.LastStop.Reason): // before its retry
	default:
		return 0
	}
	if number <= e.ArchivedAttempts {
		return 0
	}
	return number
}

// ArchiveAttempt records that Units.ArchiveAttempt has taken an attempt.
type ArchiveAttempt struct{ Number int32 }

func (ev ArchiveAttempt) applies(s *agent.UnitStatus) bool { return UnarchivedAttempt(s) == ev.Number }

func (ev ArchiveAttempt) apply(s *agent.UnitStatus, _ time.Time) {
	changeExtended(s, func(e *agent.ExtendedStatus) {
		e.ArchivedAttempts = ev.Number
		if !s.Ended() { // or it would count again for an attempt that measures none
			e.Usage = nil
		}
	})
}
