package crontab_test

import (
	"archive/zip"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/robfig/cron/v3"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/workload/crontab"
)

// zones returns the names of all time zones, from the source file of time/tzdata.
func zones(t *testing.T) (names []string) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	require.NoError(t, err)
	all, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	require.NoError(t, err)
	defer func() { require.NoError(t, all.Close()) }()
	for _, f := range all.File {
		if !strings.HasSuffix(f.Name, "/") {
			names = append(names, f.Name)
		}
	}
	return names
}

// wall is a wall-clock reading.
type wall struct{ minute, hour, day, month, weekday int }

// TestAYearInAllZones compares schedules with a naive model that checks the wall clock in every minute of a year. Zones with the same clock
// changes are checked once.
func TestAYearInAllZones(t *testing.T) {
	testenv.Long(t)
	schedules := []struct {
		text string
		due  func(w *wall) bool
	}{
		{"*/7 * * * *", func(w *wall) bool { return w.minute%7 == 0 }},
		{"15 3 * * *", func(w *wall) bool { return w.minute == 15 && w.hour == 3 }},
		{"30 2 * * *", func(w *wall) bool { return w.minute == 30 && w.hour == 2 }},
		{"45 1,2 * * ?", func(w *wall) bool { return w.minute == 45 && (w.hour == 1 || w.hour == 2) }},
		{"20-40/10 0-3 * mar-apr,sep-nov SUN", func(w *wall) bool {
			minute := w.minute >= 20 && w.minute <= 40 && w.minute%10 == 0
			month := w.month == 3 || w.month == 4 || (w.month >= 9 && w.month <= 11)
			return minute && w.hour <= 3 && month && w.weekday == 0
		}},
		{"59 23 28-31 * *", func(w *wall) bool { return w.minute == 59 && w.hour == 23 && w.day >= 28 }},
		{"0 12 31 * *", func(w *wall) bool { return w.minute == 0 && w.hour == 12 && w.day == 31 }},
		{"5 0 13 * fri", func(w *wall) bool { return w.minute == 5 && w.hour == 0 && (w.day == 13 || w.weekday == 5) }},
		{"@hourly", func(w *wall) bool { return w.minute == 0 }},
		{"@daily", func(w *wall) bool { return w.minute == 0 && w.hour == 0 }},
		{"@midnight", func(w *wall) bool { return w.minute == 0 && w.hour == 0 }},
		{"@weekly", func(w *wall) bool { return w.minute == 0 && w.hour == 0 && w.weekday == 0 }},
		{"@monthly", func(w *wall) bool { return w.minute == 0 && w.hour == 0 && w.day == 1 }},
		{"@yearly", func(w *wall) bool { return w.minute == 0 && w.hour == 0 && w.day == 1 && w.month == 1 }},
		{"@annually", func(w *wall) bool { return w.minute == 0 && w.hour == 0 && w.day == 1 && w.month == 1 }},
	}
	from, until := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	alike := map[string]string{}
	for _, name := range zones(t) {
		zone, err := time.LoadLocation(name)
		require.NoError(t, err, name)
		_, offset := from.In(zone).Zone()
		moves := fmt.Sprint(offset)
		for at := from.In(zone); ; {
			_, change := at.ZoneBounds()
			if change.IsZero() || !change.Before(until) {
				break
			}
			_, offset = change.Zone()
			moves += fmt.Sprint(" ", change.Unix(), " ", offset)
			at = change
		}
		if _, ok := alike[moves]; ok {
			continue
		}
		alike[moves] = name

		parsed := make([]cron.Schedule, len(schedules))
		next := make([]int64, len(schedules))
		for i, s := range schedules {
			parsed[i], err = crontab.Parse("TZ=" + name + " " + s.text)
			require.NoError(t, err)
			next[i] = parsed[i].Next(from.Add(-time.Nanosecond)).Unix()
		}
		w, today := &wall{}, int64(0)
		end := until
		if !strings.Contains(moves, " ") { // a zone without clock changes shows nothing new after the first months
			end = from.AddDate(0, 0, 63)
		}
		for at := from; at.Before(end); at = at.Add(time.Minute) {
			local, now := at.In(zone), at.Unix()
			_, offset := local.Zone()
			seconds := now + int64(offset)
			if day := seconds / 86400; day != today {
				today, w.day, w.month, w.weekday = day, local.Day(), int(local.Month()), int(local.Weekday())
			}
			w.minute, w.hour = int(seconds/60%60), int(seconds/3600%24)
			for i := range schedules {
				due := next[i] == now
				if due != schedules[i].due(w) {
					require.Failf(t, "wrong", "%s in %s: at %s due is %t; the next run is %s", schedules[i].text, name, local, due, time.Unix(next[i], 0).In(zone))
				}
				if due {
					next[i] = parsed[i].Next(at).Unix()
				}
			}
		}
	}
	require.Greater(t, len(alike), 50)
	for _, odd := range []string{"Australia/Lord_Howe", "Africa/Cairo", "Antarctica/Troll"} { // half an hour, at midnight, two hours
		zone, err := time.LoadLocation(odd)
		require.NoError(t, err)
		_, change := from.In(zone).ZoneBounds()
		require.True(t, change.Before(until), odd)
	}
}

func TestEvery(t *testing.T) {
	s, err := crontab.Parse("TZ=Australia/Lord_Howe @every 1h30m")
	require.NoError(t, err)
	at := time.Date(2026, 4, 4, 14, 0, 0, 5, time.UTC)
	require.Equal(t, time.Date(2026, 4, 4, 15, 30, 0, 0, time.UTC), s.Next(at), "the clock on the wall has no part in it")
}

func TestNever(t *testing.T) {
	s, err := crontab.Parse("TZ=Europe/Berlin 0 0 30 2 *")
	require.NoError(t, err)
	require.Zero(t, s.Next(time.Date(2026, 4, 4, 14, 0, 0, 0, time.UTC)))
	s, err = crontab.Parse("TZ=Europe/Berlin 0 0 29 2 *")
	require.NoError(t, err)
	require.Equal(t, "2028-02-28T23:00:00Z", s.Next(time.Date(2026, 4, 4, 14, 0, 0, 0, time.UTC)).Format(time.RFC3339))
}
