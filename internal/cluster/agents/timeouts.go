package agents

import (
	"cmp"
	"errors"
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
		validateDrainPeriod(n),
	)
}

func validateDuration(name string, d, ceiling time.Duration, zero string) error {
	if d != 0 && (d < minDuration || d > ceiling) {
		return fmt.Errorf("its %s is %s, want between %s and %.0fh, or 0 for %s", name, d, minDuration, ceiling.Hours(), zero)
	}
	return nil
}

func validateData(data agent.Data) error {
	if data.GiveUpAfter != 0 && !data.Keep {
		return errors.New("it has a time to give up its data, but no data: set Data.Keep")
	}
	return validateDuration("time to give up its data", data.GiveUpAfter, maxTimeout, "never")
}
