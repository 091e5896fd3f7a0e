package agents

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// minSleepAfter leaves the connection that has woken a unit the time to arrive.
const minSleepAfter = time.Second

func validateSleep(n *agent.Needs) error {
	switch {
	case n.SleepAfter == 0:
		return nil
	case n.SleepAfter < minSleepAfter || n.SleepAfter > maxTimeout:
		return fmt.Errorf("it sleeps after %s, want between %s and %.0fh, or 0 for never", n.SleepAfter, minSleepAfter, maxTimeout.Hours())
	case !slices.ContainsFunc(n.Ports, func(p agent.Port) bool { return !p.UDP }):
		return errors.New("it has SleepAfter but no TCP port, so nothing could wake it: add one to Ports")
	case n.Gang != "":
		return errors.New("it has both SleepAfter and a gang, whose members run together: remove one of them")
	}
	return nil
}

// stayAwakeForProof keeps a unit from falling asleep before it has proved its template. An agent of any release counts the idle time only
// while the unit is ready, so a unit that sleeps is known to work.
func (d *declared) stayAwakeForProof(unit kind.Instance, needs *agent.Needs) {
	if needs.SleepAfter >= minSleepAfter && unitstate.Unproven(unit, d.status(unit)) {
		needs.SleepAfter = max(needs.SleepAfter, min(agentapi.ProofOf(unit), maxTimeout))
	}
}
