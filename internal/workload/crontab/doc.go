// Package crontab parses the schedules of CronJobs, both for the API server that validates them and for the controller that runs them, so
// that the two agree. Importing it embeds all time zones, regardless of which the machine has.
//
//	s, err := crontab.Parse("30 6 * * mon-fri")
package crontab
