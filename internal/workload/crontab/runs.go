package crontab

import (
	"sort"
	"time"

	"github.com/robfig/cron/v3"
)

// clockCheck is the longest time between two checks of a schedule, so that a jump of the clock is noticed.
const clockCheck = 10 * time.Minute

// Runs is the state of a schedule at some moment.
type Runs struct {
	Latest time.Time     // of the runs that have yet to start; zero if there is none
	Missed bool          // it is too late to start Latest
	Wait   time.Duration // until the schedule must be checked again
}

// Pending returns the runs after since and up to now. Those before earliest, which may be zero, are missed. A schedule without a zone uses
// that of since. It must have a run after now.
func Pending(s cron.Schedule, since, earliest, now time.Time) Runs {
	latest := last(s, since, now)
	if latest.IsZero() {
		return Runs{Wait: min(s.Next(since).Sub(now), clockCheck)}
	}
	return Runs{Latest: latest, Missed: latest.Before(earliest), Wait: min(s.Next(latest).Sub(now), clockCheck)}
}

// last returns the latest run after one moment and not after another, or the zero time. It needs about thirty steps, however many runs
// there were: the run that follows a moment is never before the run that follows an earlier moment.
func last(s cron.Schedule, after, until time.Time) time.Time {
	first := s.Next(after)
	if first.IsZero() || first.After(until) {
		return time.Time{}
	}
	if every := Interval(s); every > 0 {
		return first.Add(until.Sub(first).Truncate(every))
	}
	n := sort.Search(int(until.Sub(first)/time.Second)+1, func(i int) bool {
		next := s.Next(first.Add(time.Duration(i) * time.Second))
		return next.IsZero() || next.After(until)
	})
	return first.Add(time.Duration(n) * time.Second) // the first moment that no run follows is the last run itself
}

// Interval returns the duration of a schedule with @every, which counts from the previous run. It returns 0 for any other.
func Interval(s cron.Schedule) time.Duration {
	every, _ := s.(cron.ConstantDelaySchedule)
	return every.Delay
}

// More reports whether there are more than n runs after one moment and not after another.
func More(s cron.Schedule, n int, after, until time.Time) bool {
	for ; n >= 0; n-- {
		if after = s.Next(after); after.IsZero() || after.After(until) {
			return false
		}
	}
	return true
}
