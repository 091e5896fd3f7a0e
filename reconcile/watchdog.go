package reconcile

import (
	"context"
	"time"
)

const (
	// minTolerance is how long a leader's source may be unhealthy, if the previous term did not end for that reason.
	minTolerance = time.Minute
	// settled is how long all sources must be healthy before earlier resignations are forgotten. Without that, a loop whose terms last for
	// months would become more tolerant with each outage.
	settled = 10 * time.Minute
)

// watchdog decides when the sources of a leader have been unhealthy for too long. One goroutine at a time uses it.
type watchdog struct {
	sources      []*part
	changed      chan struct{} // receives after the health of a source has changed
	resignations int           // in a row
}

// watch returns the error of the first source that is unhealthy for too long, or nil when ctx is done.
func (w *watchdog) watch(ctx context.Context) error {
	var healthySince time.Time // zero while a source is unhealthy
	for {
		if !healthySince.IsZero() && time.Since(healthySince) >= settled {
			w.resignations = 0
		}

		var expired <-chan time.Time
		source, deadline := w.firstToExpire()
		switch {
		case source == nil && healthySince.IsZero():
			healthySince = time.Now()
		case source == nil:
		case time.Now().Before(deadline):
			healthySince, expired = time.Time{}, time.After(time.Until(deadline))
		default:
			if err := source.health(); err != nil { // or else it has just recovered
				source.alertOnce()
				return err
			}
		}

		select {
		case <-w.changed:
		case <-expired:
		case <-ctx.Done():
			return nil
		}
	}
}

// firstToExpire returns the unhealthy source with the earliest deadline, or nil if all are healthy.
//
// A source is always allowed twice the time of its last listing. Otherwise one that is slow every time would lose each settled term.
func (w *watchdog) firstToExpire() (first *part, earliest time.Time) {
	for _, source := range w.sources {
		since, listing := source.illness()
		deadline := since.Add(max(minTolerance<<w.resignations, 2*listing))
		if !since.IsZero() && (first == nil || deadline.Before(earliest)) {
			first, earliest = source, deadline
		}
	}
	return first, earliest
}
