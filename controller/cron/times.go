package cron

import (
	"fmt"
	"path"
	"strings"
	"time"
	"unicode"

	"github.com/robfig/cron/v3"

	"github.com/keelson-dev/keelson/internal/workload/crontab"
)

// pendingRuns returns the due runs of a schedule with the given creation time, and the next scheduled time.
func pendingRuns(spec Spec, status *Status, created, now time.Time) (runs crontab.Runs, next time.Time, err error) {
	location, err := loadZone(spec.Zone)
	if err != nil {
		return runs, next, err
	}
	now = now.In(location)
	schedule, err := parse(crontab.ParseWithSeven, spec.Cron, now)
	if err != nil {
		return runs, next, err
	}
	since := status.Last.Time
	if status.SkippedUntil.After(since) {
		since = status.SkippedUntil.Time
	}
	if since.IsZero() {
		since = created
	}
	deadline := time.Hour
	if seconds := spec.StartingDeadlineSeconds; seconds != nil {
		deadline = time.Duration(*seconds) * time.Second
	}
	runs = pending(schedule, deadline, since, now)
	if !runs.Latest.IsZero() {
		since = runs.Latest
	} else if since.After(now) {
		since = now
	}
	return runs, schedule.Next(since.In(location)), nil
}

// checkExpression checks a new expression. It also rejects the intervals that the parser would round.
func checkExpression(expression string) error {
	if len(expression) > crontab.MaxLength {
		return fmt.Errorf(`the schedule has %d bytes, want at most %d: use ranges and steps, as in "*/5 8-17 * * *"`,
			len(expression), crontab.MaxLength)
	}
	schedule, err := parse(crontab.ParseWithSeven, expression, time.Now().UTC())
	if err != nil {
		return err
	}
	if text, ok := strings.CutPrefix(expression, "@every "); ok {
		if interval, _ := time.ParseDuration(text); interval != crontab.Interval(schedule) { // it has been parsed before
			return fmt.Errorf("the interval is %s, want a positive number of whole seconds", text)
		}
	}
	return nil
}

// checkZone also rejects names that only a machine's own files resolve: a path such as Europe//Berlin, and a file such as localtime. All
// IANA names begin with a capital.
func checkZone(zone string) error {
	if zone != "" && (!unicode.IsUpper(rune(zone[0])) || path.Clean(zone) != zone) {
		return unknownZone(zone)
	}
	_, err := loadZone(zone)
	return err
}

// runsEveryHour reports whether five fields match all hours of the days that they match.
func runsEveryHour(fields cron.Schedule, now time.Time) bool {
	hour := fields.Next(now.UTC()).Truncate(24 * time.Hour)
	for range 24 {
		if fields.Next(hour.Add(-time.Second)).Sub(hour) >= time.Hour {
			return false
		}
		hour = hour.Add(time.Hour)
	}
	return true
}

// adjustedForDST is due when the wall clock first reaches or passes a time that the fields match.
type adjustedForDST struct{ fields cron.Schedule }

// Next returns the first run after t, in t's location, or the zero time.
func (s adjustedForDST) Next(t time.Time) time.Time {
	for wall := s.fields.Next(t.UTC().Add(offsetOf(t))); !wall.IsZero(); wall = s.fields.Next(wall) {
		if run := firstReached(wall, t.Location()); run.After(t) {
			return run
		}
	}
	return time.Time{}
}

// firstReached returns when a zone's clocks first reach or pass a reading, which is given as a time in UTC. time.Date does not specify
// that for repeated and omitted times.
func firstReached(wall time.Time, zone *time.Location) time.Time {
	wall = wall.In(zone)
	before, after := offsetOf(wall.Add(-24*time.Hour)), offsetOf(wall.Add(24*time.Hour))
	for _, offset := range []time.Duration{before, after} {
		if at := wall.Add(-offset); offsetOf(at) == offset {
			return at
		}
	}
	change, _ := wall.Add(-before).ZoneBounds()
	return change
}

func offsetOf(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}
