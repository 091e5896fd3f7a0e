package memlimit

import (
	"math"
	"runtime/metrics"
)

// assumedMemory stands for the machine's memory where that cannot be read.
const assumedMemory = 2 << 30

// Bytes returns the smallest of Go's soft memory limit (GOMEMLIMIT), the limit of the process's cgroup or Windows job, and the machine's
// memory. The result is positive. Each call reads a few small files, so call it once, in a constructor.
func Bytes() int64 {
	soft := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(soft) // unlike debug.SetMemoryLimit(-1), this does not stop the world
	system := systemLimit()
	if system <= 0 {
		system = assumedMemory
	}
	return smallest(system, int64(soft[0].Value.Uint64()), math.MaxInt)
}

// smallest returns the smallest positive limit, or 0 if there is none.
func smallest(limits ...int64) int64 {
	var least int64
	for _, limit := range limits {
		if limit > 0 && (least == 0 || limit < least) {
			least = limit
		}
	}
	return least
}
