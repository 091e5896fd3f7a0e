// Package crontab reads the schedules of CronJobs, for the server that refuses them and for the controller that follows them: what one takes,
// the other understands. Who imports it has all time zones, whatever the machine has.
//
//	s, err := crontab.Parse("30 6 * * mon-fri")
package crontab
