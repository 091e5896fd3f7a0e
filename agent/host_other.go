//go:build !linux

package agent

import "time"

// suspended returns how far the wall clock has run ahead of the monotonic clock since origin. That includes time in suspend.
func suspended(origin time.Time) time.Duration {
	now := time.Now()
	return now.Round(0).Sub(origin.Round(0)) - now.Sub(origin)
}
