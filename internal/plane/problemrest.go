package plane

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// alert wakes the keeper of the list of problems. Components call it when they fail, since that writes nothing.
func (c *Core) alert() { rungroup.Notify(c.alerts) }

// factsStableUntil implements problems.Config.StableUntil.
func (c *Core) factsStableUntil() time.Time {
	if c.hasSampledFacts() {
		return time.Time{}
	}
	until := time.Now().Add(time.Hour) // the clock may be set, and the application may replace a certificate
	if c.Credentials != nil {
		until = c.Credentials.NextDue(until)
	}
	return until
}

// hasSampledFacts reports whether the list of problems depends on something that changes without a write or an alert: a disk, other
// members, backups, the traffic of gateways, a scheduler's failures with units, or the store's own quota.
func (c *Core) hasSampledFacts() bool {
	status, err := c.Store.Status(context.Background()) // from memory
	if err != nil || status.Durable || status.QuotaBytes > 0 {
		return true
	}
	hasUnits := len(c.cfg.Agents) > 0 || c.cfg.Scheduler.Workload.Units != nil
	return hasUnits || status.Name != "" || c.cfg.Backups.storage() != nil
}
