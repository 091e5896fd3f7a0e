package problems

import (
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// SchedulingPatience is how long all attempts to place a unit must fail. With the scheduler's back-off, that is listed within a minute.
const SchedulingPatience = 30 * time.Second

// SchedulingFailure is a unit that a scheduler plugin has kept failing for SchedulingPatience.
type SchedulingFailure struct {
	Unit  adminapi.ProblemObject
	Why   string // names the plugin
	Since time.Time
}

func schedulingFailing(failure SchedulingFailure) finding {
	f := found(SchedulingFailing, failure.Unit, "the scheduler fails to place it: "+failure.Why)
	f.Since = failure.Since
	return f.listed("units that the scheduler fails to place", fmt.Sprintf("%s (%s)", describe(failure.Unit), failure.Why))
}
