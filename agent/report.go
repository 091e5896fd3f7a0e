package agent

import (
	"context"
	"sync"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// reporter tells the control plane how a binding has ended.
type reporter struct {
	*binding
	logs *logSaver
}

// reportOutcome retries until the control plane has the outcome, the binding is gone, or shortly after stopping is canceled. It
// reports whether the control plane is known to be done with the binding.
func (r reporter) reportOutcome(stopping context.Context, result *outcome) bool {
	ctx, cancel := context.WithCancel(context.WithoutCancel(stopping))
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		select {
		case <-ctx.Done():
		case <-r.unbound.done:
		case <-stopping.Done():
			rungroup.Sleep(ctx, minPatience)
		}
	})

	// ExtendedStatus.NoOutput substitutes for an empty log, unless a member of an earlier release drops it. After a success, the log can
	// still be saved then. After a sleep it cannot, since the unit loses its binding, so an earlier sleep must have shown that it works.
	sleeps := result.Reason == unitstate.ReasonAsleep
	silent := (sleeps || result.Phase == Succeeded) && r.logs.isEmpty()
	omitsLog := silent && (!sleeps || r.link.sleepsWithoutLog.Load())
	if !omitsLog {
		r.logs.saveEnd(ctx, result)
	}

	change := result.apply
	if silent {
		change = result.applyWithoutOutput
	}
	written, err := r.writeUnread(ctx, change)
	if err != nil {
		written, err = r.write(ctx, always, change)
	}

	kept := err == nil && r.status(written).hasNoOutput()
	switch {
	case !silent:
	case sleeps && err != nil: // which shows nothing: the unbinding often overtakes the response
	case sleeps:
		r.link.sleepsWithoutLog.Store(kept)
	case !kept: // after an error the outcome may be stored even so, if a response was lost
		r.logs.saveEnd(ctx, result)
	}
	return (err == nil && !r.status(written).is(unitstate.OnAgent)) || r.superseded()
}
