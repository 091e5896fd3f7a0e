package memlimit

import (
	"math"
	"runtime/metrics"
)

// assumedMemory is used for the machine's memory if that cannot be read.
const assumedMemory = 2 << 30

// Bytes returns the smallest of Go's soft memory limit (GOMEMLIMIT), the limit of the process's cgroup or Windows job, and the machine's
// memory. The result is positive. Each call reads a few small files, so call it once, in a constructor.
func Bytes() int64 { return min(hard(), soft()) }

// Soft returns a value for Go's soft memory limit: the one that is set, or else 7/8 of Bytes. The rest is for the binary's code and the
// kernel's buffers, which Go does not count.
func Soft() int64 {
	if set := soft(); set != math.MaxInt64 {
		return set
	}
	return hard() / 8 * 7
}

// Machine returns the machine's memory, or 0 if it cannot be read.
func Machine() int64 { return machineMemory() }

func hard() int64 {
	if limit := systemLimit(); limit > 0 {
		return min(limit, math.MaxInt)
	}
	return min(assumedMemory, math.MaxInt)
}

// soft returns Go's soft limit. Zero, which only makes the collector run all the time, counts as none.
func soft() int64 {
	sample := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(sample) // unlike debug.SetMemoryLimit(-1), this does not stop the world
	return smallest(int64(sample[0].Value.Uint64()), math.MaxInt64)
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
