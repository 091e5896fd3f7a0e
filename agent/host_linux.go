package agent

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspended returns a duration that grows by the time that the machine spends in suspend, which Go's monotonic clock omits.
func suspended(time.Time) time.Duration {
	for {
		before, boot, after := readClock(unix.CLOCK_MONOTONIC), readClock(unix.CLOCK_BOOTTIME), readClock(unix.CLOCK_MONOTONIC)
		if after-before < time.Millisecond { // otherwise the thread was preempted between the readings
			return (boot - before).Round(10 * time.Millisecond)
		}
	}
}

func readClock(id int32) time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(id, &t) // every kernel that Go supports has both clocks
	return time.Duration(t.Nano())
}
