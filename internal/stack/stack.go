package stack

// frame is what takes a goroutine's stack to 16 KiB: enough for most requests, and the most that the runtime has at hand without a lock.
const frame = 12 << 10

// Grow gives the goroutine of a request its stack at once, while there is hardly anything on it. Otherwise it doubles several times in the
// depths of the request, and is copied each time, which took a fifth of the time of an update.
func Grow() { grow(false) }

// grow works by the size of its frame: there is no call in which the array is used.
//
//go:noinline
func grow(never bool) (sum byte) {
	if never {
		var room [frame]byte
		for i := range room {
			room[i] = sum
			sum += room[i/2] + 1
		}
	}
	return sum
}
