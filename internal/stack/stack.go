package stack

import "net/http"

type (
	// smallFrame grows a stack to 16 KiB: enough for most reads, and the most that the runtime can allocate without a lock.
	smallFrame = [12 << 10]byte

	// largeFrame grows it to 32 KiB. Decoding and storing an object as deep as a pod takes a little more than 16 KiB below the server.
	largeFrame = [24 << 10]byte
)

// Grow grows the stack of a request's goroutine up front, while it is almost empty. Otherwise the stack doubles several times deep inside
// the request, and is copied each time, which took a fifth of the time of an update.
func Grow() { grow[smallFrame](false) }

// GrowFor is [Grow] for an HTTP request. Only one with a body of a known length gets the larger stack, since watches and streams would
// hold it for long.
func GrowFor(r *http.Request) {
	if r.ContentLength > 0 {
		grow[largeFrame](false)
	} else {
		Grow()
	}
}

// grow works through the size of its frame: no call uses the array.
//
//go:noinline
func grow[Frame smallFrame | largeFrame](never bool) (sum byte) {
	if never {
		var room Frame
		for i := range len(room) {
			room[i] = sum
			sum += room[i/2] + 1
		}
	}
	return sum
}
