package tunnel

import (
	"sync/atomic"
	"time"
)

const maxPatience = 4 * time.Second // less than searchDuration, so that a dial still gets to try other paths

// patience distinguishes slowness from silence by the delays of recent responses, like the retransmission timeout of TCP. A peer that falls
// silent adds no samples, so it is noticed as early as before. One goroutine may observe while others read.
type patience struct{ nanoseconds atomic.Int64 }

func (p *patience) observe(delay time.Duration) {
	p.nanoseconds.Store(max(int64(min(3*delay, maxPatience)), p.nanoseconds.Load()*7/8))
}

// atLeast returns how long to wait for the next response.
func (p *patience) atLeast(floor time.Duration) time.Duration {
	return max(floor, time.Duration(p.nanoseconds.Load()))
}
