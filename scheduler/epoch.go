package scheduler

import (
	"context"
	"sync/atomic"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// epoch is a time in which nothing changes that the obstacles of units depend on.
type epoch struct {
	lasts    context.Context
	end      context.CancelFunc
	verdicts syncmap.Map // of fitsNoEmptyTarget, by profileShape
}

// epochs holds the current epoch. That is created on demand, so a scheduler that is not asked about obstacles pays nothing for a change.
//
// A writer calls end after its change, and a reader calls current before it reads. So no epoch outlasts a state that was read in it.
type epochs struct{ latest atomic.Pointer[epoch] }

func (all *epochs) current() *epoch {
	for {
		if e := all.latest.Load(); e != nil {
			return e
		}
		e := &epoch{}
		e.lasts, e.end = context.WithCancel(context.Background())
		all.latest.CompareAndSwap(nil, e)
	}
}

// end may be called with any lock held.
func (all *epochs) end() {
	if e := all.latest.Swap(nil); e != nil {
		e.end()
	}
}

// AfterChange calls f once, in its own goroutine, after the next change that could give a unit another [Scheduler.Obstacle]. Call it before
// Obstacle, so that no change is missed. A change in a plugin counts when the plugin reports it (see [Informed]), or else when the waiting
// units are next tried, after five minutes at most.
func (s *Scheduler) AfterChange(f func()) { context.AfterFunc(s.queue.epochs.current().lasts, f) }
