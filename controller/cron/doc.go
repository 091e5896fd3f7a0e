// Package cron creates objects of any kind on a schedule, as a CronJob creates Jobs. [Define] returns a kind of schedules, and [Schedules]
// is its controller. See docs/arrays.md. A controller that does something other than create an object calls [Due].
//
// A run is created in the transaction that records its time in the schedule, and only if the schedule has not changed since it was read.
// So no crash, stale cache or deletion of the run repeats a time. A restore or a clock that is set back can. After an outage, only the
// latest time is due.
//
// The package embeds the database of time zones, and links no other controller.
package cron

// Tested in internal/tests/controllers.
