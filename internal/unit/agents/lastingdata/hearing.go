package lastingdata

import (
	"context"

	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/liveness"
)

// hearing adds up for how long the leaders of a restored cluster have heard its agents. Each leader has its own.
type hearing struct {
	pool    *fleet.Pool
	monitor *liveness.Monitor
	earlier *fleet.Progress // of the earlier leaders; nil until it has been read
}

// advance stores the sum, and reports whether it is a whole timeout. An error of the store only prolongs the wait.
func (h *hearing) advance(ctx context.Context) bool {
	const wait = "reports"
	heard := h.monitor.HeardFor()
	if h.earlier == nil {
		earlier, err := h.pool.ReadProgress(ctx, wait)
		if err != nil {
			return false
		}
		h.earlier = &earlier
	}
	if heard == 0 {
		return false
	}
	sum := fleet.Progress{Waited: h.earlier.Waited + heard}
	_ = h.pool.WriteProgress(ctx, wait, sum)
	return sum.Waited >= h.pool.Timeout
}
