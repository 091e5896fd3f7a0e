package cron

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/keelson-dev/keelson/internal/workload/crontab"
)

// Due returns the latest scheduled time that is after last and not after now, and how long to wait before the next call. due is zero if
// there is no such time, or if it is more than deadline ago. A deadline of 0 means none. Earlier times that were missed are skipped.
//
// expression has five fields, or is a descriptor such as "@daily" or "@every 90s". zone is a name such as "Europe/Berlin"; empty means
// UTC. Daylight saving time applies as for [Spec.Zone].
//
// last is the latest time that was due, or at first the time from which the schedule applies. If it lies beyond the next scheduled time,
// the clock was set back, and the schedule resumes from the present. An error means that an argument is invalid.
//
// After an edit of the schedule, pass the time of the edit as last, or a time before it may be due. An interval is rounded down to whole
// seconds, and is at least one.
//
// The expression may have any length, so that a stored one stays valid. Reading it takes linear time and constant memory.
func Due(expression, zone string, deadline time.Duration, last, now time.Time) (due time.Time, wait time.Duration, err error) {
	location, err := loadZone(zone)
	switch {
	case err != nil:
		return time.Time{}, 0, err
	case deadline < 0:
		return time.Time{}, 0, fmt.Errorf("the deadline is %s, want a positive duration, or 0 for none", deadline)
	case last.IsZero():
		return time.Time{}, 0, errors.New("the last run is the zero time: before the first run, pass the time of the schedule's creation")
	}
	now = now.In(location)
	schedule, err := parse(crontab.Parse, expression, now)
	if err != nil {
		return time.Time{}, 0, err
	}
	runs := pending(schedule, deadline, last, now)
	if runs.Missed {
		return time.Time{}, runs.Wait, nil
	}
	return runs.Latest, runs.Wait, nil
}

func loadZone(zone string) (*time.Location, error) {
	location, err := time.LoadLocation(zone)
	if err != nil || location == time.Local { // which differs between members
		return nil, unknownZone(zone)
	}
	return location, nil
}

func unknownZone(zone string) error {
	return fmt.Errorf(`the time zone %q is unknown, want a name such as "Europe/Berlin", or none for UTC`, crontab.Excerpt(zone))
}

// parse returns a schedule that has a run after now, and runs once in a night in which the clocks change.
func parse(read func(string) (cron.Schedule, error), expression string, now time.Time) (cron.Schedule, error) {
	if strings.Contains(expression, "TZ=") {
		return nil, fmt.Errorf("the schedule %q has a time zone: specify that separately", crontab.Excerpt(expression))
	}
	schedule, err := read(expression)
	if err != nil {
		return nil, fmt.Errorf(`the schedule %q is invalid, want five fields such as "30 2 * * *": %w`, crontab.Excerpt(expression), err)
	}
	if schedule.Next(now).IsZero() {
		return nil, fmt.Errorf("the schedule %q matches no date in the next five years", crontab.Excerpt(expression))
	}
	if crontab.Interval(schedule) == 0 && !runsEveryHour(schedule, now) {
		return adjustedForDST{schedule}, nil
	}
	return schedule, nil
}

// pending returns the runs after last, in the location of now.
func pending(schedule cron.Schedule, deadline time.Duration, last, now time.Time) crontab.Runs {
	if last.After(schedule.Next(now)) { // the margin is for a caller that wakes late
		last = now.Add(-max(time.Minute, crontab.Interval(schedule)))
	}
	var earliest time.Time
	if deadline > 0 {
		earliest = now.Add(-deadline)
	}
	return crontab.Pending(schedule, last.In(now.Location()), earliest, now)
}
