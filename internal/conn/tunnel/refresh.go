package tunnel

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// refreshInterval keeps the machines of a large fleet from connecting all at once.
const refreshInterval = 2 * time.Millisecond

// RefreshStandbys makes the machines with a Standby connect again, one after the other. Their tunnels stay open.
func (h *Hub) RefreshStandbys(ctx context.Context) {
	for _, s := range h.allStandbys() {
		if !rungroup.Sleep(ctx, refreshInterval) {
			return
		}
		s.End()
	}
}
