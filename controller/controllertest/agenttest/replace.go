package agenttest

import (
	"cmp"
	"time"
)

// Replace crashes the agent, lets time pass until its name is free, and adds a machine with the same configuration and an empty disk.
// The old machine keeps its disk, and must not be restarted while the new one has the name.
func (a *Agent) Replace() *Agent {
	a.fleet.t.Helper()
	a.Crash()
	for _, pool := range a.fleet.release.Load().cfg.Agents {
		if pool.Kind.Is(a.cfg.Kind) {
			a.fleet.Advance(cmp.Or(pool.Timeout, 40*time.Second) * 3 / 2)
		}
	}
	return a.fleet.AddAgent(a.cfg, a.loops...)
}
