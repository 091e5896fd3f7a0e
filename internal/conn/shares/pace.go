package shares

import (
	"runtime"
	"sync/atomic"
)

const (
	pacedReads     = 4  // of a new connection: its TLS handshake, and its first request
	readsPerTurn   = 8  // before all other goroutines have had their turn
	acceptsPerRead = 64 // Accept waits like one read for this many connections
)

// pacer holds new connections back while the process is short of CPU, and costs little otherwise. If thousands of handshakes ran at once,
// they would delay heartbeats and Raft by seconds, time out together, and begin again. A slow client does not hold up the pacer.
type pacer struct {
	yielding chan struct{}
	accepts  atomic.Int64
}

func newPacer() *pacer { return &pacer{yielding: make(chan struct{}, readsPerTurn)} }

// yield waits for earlier callers, and then for the goroutines that are ready to run.
func (p *pacer) yield() {
	p.yielding <- struct{}{}
	runtime.Gosched()
	<-p.yielding
}

func (p *pacer) beforeAccept() {
	if p.accepts.Add(1)%acceptsPerRead == 0 {
		p.yield()
	}
}
