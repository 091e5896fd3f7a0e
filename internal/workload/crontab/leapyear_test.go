package crontab_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/workload/crontab"
)

// Beyond the transitions that a zone's file lists, time.Time.ZoneBounds ends each year after 365 days. That is from 2038 on with most
// files, and already today with the slim ones of some systems.
func TestNextPassesTheEndOfALeapYear(t *testing.T) {
	for _, name := range []string{"America/New_York", "Europe/Berlin", "Australia/Sydney", "America/Santiago"} {
		zone, err := time.LoadLocation(name)
		require.NoError(t, err)
		daily, err := crontab.Parse("30 4 * * *")
		require.NoError(t, err)
		for _, year := range []int{2028, 2040} {
			for day := 29; day < 34; day++ {
				at := time.Date(year, time.December, day, 4, 30, 0, 0, zone)
				require.Equal(t, at.AddDate(0, 0, 1), daily.Next(at), name)
			}
		}
	}
}
