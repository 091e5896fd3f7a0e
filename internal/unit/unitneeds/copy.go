package unitneeds

import (
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
)

func copyTimeout(e *agent.ExtendedStatus, n *agent.Needs, _ agent.Phase) bool {
	return setDuration(&e.Timeout, n.Timeout, n.Timeout > 0)
}

func copySleepAfter(e *agent.ExtendedStatus, n *agent.Needs, _ agent.Phase) bool {
	return setDuration(&e.SleepAfter, n.SleepAfter, n.SleepAfter > 0)
}

// copyDrainPeriod also ends the drain of a unit that is canceled while it stops, since such a unit keeps its cause.
func copyDrainPeriod(e *agent.ExtendedStatus, n *agent.Needs, phase agent.Phase) bool {
	drainCanceled := n.Canceled && len(n.Ports) > 0 && phase == agent.Stopping
	if n.DrainPeriod < 0 || drainCanceled {
		return setDuration(&e.DrainPeriod, 0, true)
	}
	return setDuration(&e.DrainPeriod, n.DrainPeriod, n.DrainPeriod > 0)
}

// setDuration sets a field to d if that is present, and otherwise to nil. It reports whether that is a change.
func setDuration(field **metav1.Duration, d time.Duration, present bool) bool {
	old := *field
	if !present {
		*field = nil
		return old != nil
	}
	if old != nil && old.Duration == d {
		return false
	}
	*field = &metav1.Duration{Duration: d}
	return true
}

func copyTokens(e *agent.ExtendedStatus, n *agent.Needs, _ agent.Phase) bool {
	if SameAudiences(e.Tokens, n.Tokens) || validateTokens(n) != nil {
		return false
	}
	e.Tokens = slices.Sorted(slices.Values(n.Tokens))
	return true
}

// SameAudiences reports whether two valid values of Needs.Tokens differ at most in their order.
func SameAudiences(a, b []string) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(audience string) bool { return !slices.Contains(b, audience) })
}
