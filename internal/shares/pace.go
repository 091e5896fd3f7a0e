package shares

import (
	"runtime"
	"sync/atomic"
)

// How many connections a Listener accepts before other goroutines get their turn.
const (
	handshakesPerTurn = 8
	acceptsPerTurn    = 128 // with the silent ones, which cost little
)

// pacer slows Accept down while the process is short of CPU, and costs nothing otherwise. If thousands of handshakes ran at once, all would
// time out together and begin again. New clients wait in the kernel instead.
type pacer struct {
	handshakes atomic.Int64 // connections that have sent their first bytes, and for which Accept has yet to yield
	accepts    atomic.Int64
}

func (p *pacer) wait() {
	if p.accepts.Add(1)%acceptsPerTurn == 0 {
		runtime.Gosched()
	}
	for p.handshakes.Load() >= handshakesPerTurn {
		p.handshakes.Add(-handshakesPerTurn)
		runtime.Gosched()
	}
}
