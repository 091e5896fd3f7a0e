package crontab

import (
	"time"

	"github.com/robfig/cron/v3"
)

// wallClock is due in every minute in which the wall clock matches its fields: never in an hour that is skipped, and twice in one that is
// repeated. The parser's own type steps by hours and midnights, and loses runs where the clock changes by half an hour or at midnight.
type wallClock struct{ fields cron.SpecSchedule }

// Next returns the first run after t, in t's location, or the zero time if there is none in the next five years. Between two clock changes,
// local time is UTC plus a fixed offset, and in UTC the fields are simple.
func (s wallClock) Next(t time.Time) time.Time {
	if s.fields.Minute == 0 || s.fields.Hour == 0 { // The list is only a comma. The library would try each minute of five years.
		return time.Time{}
	}
	zone := s.fields.Location
	if zone == time.Local { // the parser's value for no zone
		zone = t.Location()
	}
	inUTC := s.fields
	inUTC.Location = time.UTC
	at := t.In(zone)
	for after := at; ; {
		_, seconds := at.Zone()
		offset := time.Duration(seconds) * time.Second
		next := inUTC.Next(after.UTC().Add(offset))
		if next.IsZero() {
			return next
		}
		next = next.Add(-offset)
		_, change := at.ZoneBounds()
		if !change.IsZero() && !change.After(at) { // beyond a zone's listed changes, ZoneBounds omits the last day of a leap year
			change = at.Truncate(time.Hour).Add(time.Hour)
		}
		if change.IsZero() || next.Before(change) {
			return next.In(t.Location())
		}
		at, after = change, change.Add(-time.Nanosecond) // a run may be due in the moment of the change
	}
}
