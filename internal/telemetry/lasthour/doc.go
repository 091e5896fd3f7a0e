// Package lasthour keeps gauges and counters of the last hour in memory, with one value a minute, for the dashboard's charts.
//
// It stores only changes, and has no goroutine or timer, so series that do not change cost nothing. If there are more changes than it can
// keep, it forgets the oldest minutes, and reports that its history begins later.
package lasthour
