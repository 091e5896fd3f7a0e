// Package cron tells a controller of any kind which time of a schedule is due, by the rules of CronJobs. [Due] is pure: the controller
// stores the time of its last run, and names what it creates after the time that is due, so that repeating a reconcile creates nothing new.
// See docs/arrays.md.
//
// The package embeds the database of time zones, and links no other controller.
package cron
