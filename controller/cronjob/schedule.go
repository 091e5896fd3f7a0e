package cronjob

import (
	"strings"
	"time"

	"github.com/robfig/cron/v3"
	batchv1 "k8s.io/api/batch/v1"

	"github.com/keelson-dev/keelson/internal/workload/crontab"
)

// zoned reports whether the schedule itself contains the time zone. The API server rejects that for new CronJobs.
func zoned(c *batchv1.CronJob) bool { return strings.Contains(c.Spec.Schedule, "TZ") }

// timing is the part of a CronJob's spec that determines its times.
type timing struct {
	schedule string
	zone     string
	hasZone  bool
}

func timingOf(c *batchv1.CronJob) timing {
	if c.Spec.TimeZone == nil || zoned(c) {
		return timing{schedule: c.Spec.Schedule}
	}
	return timing{schedule: c.Spec.Schedule, zone: *c.Spec.TimeZone, hasZone: true}
}

func parse(c *batchv1.CronJob) (cron.Schedule, error) {
	t := timingOf(c)
	s, err := crontab.Parse(t.schedule)
	if err != nil || !t.hasZone {
		return s, err
	}
	location, err := time.LoadLocation(t.zone)
	if err != nil {
		return nil, err
	}
	return crontab.In(s, location), nil
}
