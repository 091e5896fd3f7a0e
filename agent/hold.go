package agent

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

var (
	// errVanished means that the control plane does not have a binding at all, which a restore can cause.
	errVanished = fmt.Errorf("%w", ErrUnbound)

	errReleased = classified{interrupt(unitstate.ReasonRestored, "the restored backup does not have this run"), ErrUnbound}
)

// hold is the time for which a run continues although its binding has vanished. To the run, it looks like an outage of the control plane.
// The arbiter ends it, by stopping the run or by setting bound.
type hold struct {
	attempt *attempt
	bound   *latch    // the control plane has the binding again
	needed  time.Time // see agentapi.HeldRun.Unneeded; the arbiter's goroutine owns it
}

// standing tracks whether the control plane has a binding.
type standing struct {
	confirmedIn atomic.Uint64            // link.restored before the latest write that succeeded
	held        atomic.Pointer[hold]     // stays set if the run is stopped
	question    atomic.Pointer[question] // for the arbiter; nil unless a start waits
}

// holdRun notes that the binding has vanished. It returns nil unless a run continues, which an Exclusive one never does.
func (b *binding) holdRun() *hold {
	a := b.running.Load()
	running := a != nil && a.wanted.Err() == nil && b.wanted.Err() == nil
	if !running || b.policy.OnLost == Exclusive {
		return nil
	}
	for {
		if h := b.held.Load(); h != nil {
			return h
		}
		b.markDeparting()
		b.held.CompareAndSwap(nil, &hold{a, newLatch(), time.Now()})
		rungroup.Notify(b.link.runsChanged)
	}
}

// awaitBinding is called after a write that did not find the binding. It returns nil if the binding is back.
func (b *binding) awaitBinding(ctx context.Context) error {
	h := b.holdRun()
	if h == nil {
		return ErrUnbound
	}
	select {
	case <-h.bound.done:
		return nil
	case <-h.attempt.wanted.Done():
		return ErrUnbound
	case <-ctx.Done():
		return ctx.Err()
	}
}
