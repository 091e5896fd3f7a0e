// Package cronjob makes the Jobs of CronJobs when their schedules say so.
//
//	err := cronjob.New(manager, cronjob.Config{})
//
// # How it decides
//
// A reconcile compares the schedule with the last run (status.lastScheduleTime, or the CronJob's creation) and the present time. The decision,
// what to do and when to look again, is one pure function of the CronJob, its Jobs and the time; see plan.go. Of several runs that were missed,
// while nobody was in charge or the CronJob was suspended, only the latest is made up for, unless startingDeadlineSeconds is over.
//
// # No run begins twice
//
// A Job is named after its CronJob and the minute that it was scheduled for, as upstream names it. Who starts a run that another control plane, or
// this one before it was killed, has started already finds the Job there and merely notes it in the status.
//
// # Clocks
//
// A schedule without a timeZone means the time zone of this process. In the night in which an hour is left out, a run inside of it is left out; in the
// one in which an hour is repeated, so is the run. Every ten minutes each schedule is compared with the clock anew, since a timer does not notice that
// the clock was set or that the machine slept. A last run further ahead than the next one means that the clock was set back: the schedule
// resumes with the next run by the new time.
//
// # Different from kube-controller-manager
//
// MissSchedule is reported for each run that came too late for its deadline. A new schedule takes effect from when it was set: no run is made up for
// that only the new schedule would have had. The latest missed run is found also where a schedule has irregular gaps.
package cronjob
