package agents

import (
	"cmp"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/agent"
)

const (
	// minDuration catches a number of seconds that was given as a time.Duration.
	minDuration = time.Millisecond
	maxTimeout  = 365 * 24 * time.Hour
)

func validateTimeouts(n *agent.Needs) error {
	return cmp.Or(
		validateDuration("timeout", n.Timeout, maxTimeout, "none"),
		validateDuration("timeout for waiting", n.WaitTimeout, maxTimeout, "none"),
	)
}

func validateDuration(name string, d, ceiling time.Duration, zero string) error {
	if d != 0 && (d < minDuration || d > ceiling) {
		return fmt.Errorf("its %s is %s, want between %s and %.0fh, or 0 for %s", name, d, minDuration, ceiling.Hours(), zero)
	}
	return nil
}
