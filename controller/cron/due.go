package cron

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/crontab"
)

// Due returns the latest scheduled time that is after last and not after now, and how long to wait before the next call. due is zero if
// there is no such time, or if it is more than deadline ago. A deadline of 0 means none. Earlier times that were missed are skipped.
//
// expression has five fields, or is a descriptor such as "@daily" or "@every 90s". zone is a name such as "Europe/Berlin"; empty means
// UTC. A time that a change of daylight saving time omits is never due, and one that it repeats is due twice.
//
// last is the latest time that was due, or at first the time from which the schedule applies. If it lies beyond the next scheduled time,
// the clock was set back, and the schedule resumes from the present. An error means that an argument is invalid.
func Due(expression, zone string, deadline time.Duration, last, now time.Time) (due time.Time, wait time.Duration, err error) {
	location, err := time.LoadLocation(zone)
	switch {
	case err != nil || location == time.Local: // which differs between members
		return time.Time{}, 0, fmt.Errorf(`the time zone %q is unknown, want a name such as "Europe/Berlin", or none for UTC`, zone)
	case strings.Contains(expression, "TZ="):
		return time.Time{}, 0, fmt.Errorf("the schedule %q has a time zone: specify that separately", expression)
	case deadline < 0:
		return time.Time{}, 0, fmt.Errorf("the deadline is %s, want a positive duration, or 0 for none", deadline)
	case last.IsZero():
		return time.Time{}, 0, errors.New("the last run is the zero time: before the first run, pass the time of the schedule's creation")
	}
	schedule, err := crontab.Parse(expression)
	if err != nil {
		return time.Time{}, 0, fmt.Errorf(`the schedule %q is invalid, want five fields such as "30 2 * * *": %w`, expression, err)
	}
	next := schedule.Next(now.In(location))
	if next.IsZero() {
		return time.Time{}, 0, fmt.Errorf("the schedule %q matches no date in the next five years", expression)
	}
	if last.After(next) { // the margin is for a caller that wakes late
		last = now.Add(-max(time.Minute, crontab.Interval(schedule)))
	}
	var earliest time.Time
	if deadline > 0 {
		earliest = now.Add(-deadline)
	}
	runs := crontab.Pending(schedule, last.In(location), earliest, now)
	if runs.Missed {
		return time.Time{}, runs.Wait, nil
	}
	return runs.Latest, runs.Wait, nil
}
