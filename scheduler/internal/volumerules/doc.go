// Package volumerules has the pure functions behind the scheduler's volume plugins: attach limits, zones and storage capacity.
package volumerules

// Tested in scheduler.
