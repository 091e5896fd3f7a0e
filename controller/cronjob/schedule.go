package cronjob

import (
	"strings"

	"github.com/robfig/cron/v3"
	batchv1 "k8s.io/api/batch/v1"

	"github.com/keelson-dev/keelson/internal/crontab"
)

// zoned reports whether the time zone stands in the schedule itself. The server refuses that for new ones.
func zoned(c *batchv1.CronJob) bool { return strings.Contains(c.Spec.Schedule, "TZ") }

// scheduleText is the schedule with its time zone.
func scheduleText(c *batchv1.CronJob) string {
	if c.Spec.TimeZone == nil || zoned(c) {
		return c.Spec.Schedule
	}
	return "TZ=" + *c.Spec.TimeZone + " " + c.Spec.Schedule
}

func parse(c *batchv1.CronJob) (cron.Schedule, error) { return crontab.Parse(scheduleText(c)) }
