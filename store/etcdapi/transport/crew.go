package transport

import (
	"sync"
	"time"
)

const (
	// idleWorker is how long a goroutine without calls is kept.
	idleWorker = 5 * time.Second
	// maxScratch is the largest buffer that is kept for the next response.
	maxScratch = 64 << 10
)

// crew is a pool of goroutines for handlers. They are reused for the next call, with the stack that they have grown.
type crew struct {
	work chan *stream
	over <-chan struct{} // closed when there are no more calls
	all  *sync.WaitGroup
}

func newCrew(over <-chan struct{}) crew {
	return crew{work: make(chan *stream), over: over, all: new(sync.WaitGroup)}
}

// start runs a call on an idle goroutine, or on a new one.
func (w crew) start(call *stream) {
	select {
	case w.work <- call:
	default:
		w.all.Add(1) // the caller of Wait first ensures that no call starts
		go w.run(call)
	}
}

func (w crew) run(call *stream) {
	defer w.all.Done()
	var scratch []byte
	idle := time.NewTimer(idleWorker)
	defer idle.Stop()
	for {
		scratch = call.run(scratch)
		if cap(scratch) > maxScratch {
			scratch = nil
		}
		idle.Reset(idleWorker)
		select {
		case call = <-w.work:
		case <-idle.C:
			return
		case <-w.over:
			return
		}
	}
}
