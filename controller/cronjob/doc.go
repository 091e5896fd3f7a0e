// Package cronjob implements the CronJob controller, which creates Jobs on a schedule.
//
//	err := cronjob.New(manager, cronjob.Config{})
//
// # Scheduling
//
// Each reconcile compares the schedule with the current time and the last run: status.lastScheduleTime, or else the
// CronJob's creation time. The decision is a pure function of the CronJob, its Jobs and the time; see plan.go. If several
// runs were missed while no controller ran or the CronJob was suspended, only the latest one is started, and only if
// startingDeadlineSeconds has not passed.
//
// # No run starts twice
//
// As in Kubernetes, a Job is named after its CronJob and the minute for which it was scheduled. If another control plane,
// or this one before a crash, has already started a run, the controller finds the Job and only records it in the status.
//
// # Clocks
//
// A schedule without a timeZone uses the time zone of this process. A run in an hour that daylight saving time skips is
// skipped, and one in a repeated hour is repeated. Each schedule is checked against the clock every ten minutes, because a
// timer does not notice that the clock was set or the machine was suspended. If the last run lies beyond the next one, the
// clock was set back, and the schedule resumes with the next run by the new time.
//
// # Differences from kube-controller-manager
//
// A MissSchedule event is recorded for each run that missed its deadline. A changed schedule takes effect from the time of
// the change, so runs that only the new schedule would have had are not started. The latest missed run is also found for
// schedules with irregular intervals.
package cronjob
