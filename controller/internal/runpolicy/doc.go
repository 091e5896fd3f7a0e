// Package runpolicy applies a schedule's concurrency policy and history limits to runs of any kind. CronJobs and the schedules of package
// cron share it. Its functions are pure.
package runpolicy
