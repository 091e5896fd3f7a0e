package crontab

import (
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // for machines without zoneinfo: time.LoadLocation then knows all zones

	"github.com/robfig/cron/v3"
)

// MaxLength bounds a new schedule, in bytes. One that lists every value of every field takes about 400. Earlier releases stored schedules
// of any length, so Parse has no limit.
const MaxLength = 1024

// Parse reads five fields or a descriptor such as @hourly, perhaps after TZ=zone. It accepts what kube-apiserver accepts, with the same
// errors. Neither the memory for a valid schedule nor the length of an error depends on the length of the text.
func Parse(schedule string) (cron.Schedule, error) { return parse(schedule, false) }

// ParseWithSeven is Parse that also accepts 7 for Sunday, as crontab does: alone, or at the end of a range such as 5-7 or 1-7/2.
func ParseWithSeven(schedule string) (cron.Schedule, error) { return parse(schedule, true) }

func parse(schedule string, sevenIsSunday bool) (cron.Schedule, error) {
	zone, text := cutZone(schedule)
	hasFields := text != "" && text[0] != '@'
	if hasFields {
		schedule = zone + "@hourly" // for its location and its seconds
	}
	s, err := parseStandard(schedule)
	spec, ok := s.(*cron.SpecSchedule)
	if !ok {
		return s, err
	}
	if hasFields {
		if err := parseFields(text, sevenIsSunday, spec); err != nil {
			return nil, err
		}
	}
	return wallClock{*spec}, nil
}

// cutZone splits a schedule after its prefix TZ=zone and the space that follows, if it has one.
func cutZone(schedule string) (zone, text string) {
	if !strings.HasPrefix(schedule, "TZ=") && !strings.HasPrefix(schedule, "CRON_TZ=") {
		return "", schedule
	}
	_, text, _ = strings.Cut(schedule, " ")
	return strings.TrimSuffix(schedule, text), strings.TrimSpace(text)
}

// parseStandard calls the library, which panics on a zone with nothing after it, and quotes all of its input in errors.
func parseStandard(schedule string) (s cron.Schedule, err error) {
	defer func() {
		if v := recover(); v != nil {
			s, err = nil, fmt.Errorf("invalid schedule format: %v", v)
		}
	}()
	if s, err = cron.ParseStandard(schedule); err != nil {
		return nil, fmt.Errorf("%.*s", MaxLength, err.Error())
	}
	return s, nil
}

// In returns a result of Parse with its times in a location.
func In(s cron.Schedule, location *time.Location) cron.Schedule {
	if clock, ok := s.(wallClock); ok {
		clock.fields.Location = location
		return clock
	}
	return s
}

const excerptLength = 200

// Excerpt shortens a schedule, a part of one or a time zone for a message.
func Excerpt(text string) string {
	if len(text) <= excerptLength {
		return text
	}
	return strings.ToValidUTF8(text[:excerptLength], "") + "..."
}
