package agents

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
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
