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
	// ExtendedStatus.NoOutput can substitute for the saved log only after a success. After any other outcome the unit may lose its binding,
	// and then the agent could no longer save the log if the control plane ignores that field.
	change, silent := result.apply, result.Phase == Succeeded && r.logs.isEmpty()
	if silent {
		change = result.applyWithoutOutput
	} else {
		r.logs.saveEnd(ctx, result)
	}
	written, err := r.writeUnread(ctx, change)
	if err != nil {
		written, err = r.write(ctx, always, change)
	}
	// A conversion or an admission plugin can drop NoOutput. After an error the outcome may be stored even so, if a response was
	// lost.
	if silent && (err != nil || !r.status(written).hasNoOutput()) {
		r.logs.saveEnd(ctx, result)
	}
	return (err == nil && !r.status(written).is(unitstate.OnAgent)) || r.superseded()
}
