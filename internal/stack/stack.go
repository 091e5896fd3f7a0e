package stack

// frame is the frame size that grows a goroutine's stack to 16 KiB: enough for most requests, and the most that the runtime can allocate
// without a lock.
const frame = 12 << 10

// Grow grows the stack of a request's goroutine up front, while it is almost empty. Otherwise the stack doubles several times deep inside
// the request, and is copied each time, which took a fifth of the time of an update.
func Grow() { grow(false) }

// grow works through the size of its frame: no call uses the array.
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
