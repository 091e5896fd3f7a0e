package unitstate

import (
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// applyNeeds makes the status of a unit follow its needs, if it is bound or has run. now.Keelson must be unshared.
func applyNeeds(was, now *agent.UnitStatus, w Write) {
	bound, hasRun := Holds(was) && now.Agent != "", LastAgent(was) != ""
	if (!bound && !hasRun) || now.Phase == agent.Succeeded {
		return
	}
	current, err := w.Needs()
	if err != nil { // guard and the scheduler report it
		return
	}
	if hasRun && w.Withhold != nil {
		now.Keelson.Required = w.Withhold(was, now, &current)
	}
	if !bound {
		return
	}
	retryIfDue(was, now, current.Retry, w)
	if Holds(now) {
		copyNeeds(now, &current)
	}
}

// LastAgent returns the agent on which a unit runs or last ran. It returns "" if the unit has never started, or has ended.
func LastAgent(s *agent.UnitStatus) string {
	switch {
	case s.Starts == 0 || s.Ended():
		return ""
	case s.StartedAt != nil:
		return s.Agent
	case s.LastStop() != nil:
		return s.LastStop().Agent
	}
	return ""
}

// FollowNeeds gives a unit the needs of a start that its agent is about to report. The status may still show the previous run.
type FollowNeeds struct {
	Needs *agent.Needs
	Group string // see ExtendedStatus.Group
}

func (FollowNeeds) applies(s *agent.UnitStatus) bool { return Is(s, Active) }

func (ev FollowNeeds) apply(s *agent.UnitStatus, _ time.Time) {
	copyNeeds(s, ev.Needs)
	replacePorts(s, ev.Needs.Ports)
	setGroup(s, ev.Group)
}

func setGroup(s *agent.UnitStatus, group string) {
	if group != Extended(s).Group {
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Group = group })
	}
}

// copyNeeds tells a bound unit's agent, which does not know Needs, those that it enforces.
func copyNeeds(s *agent.UnitStatus, needs *agent.Needs) {
	setDurations(s, needs)
	setPorts(s, needs.Ports)
	setTokens(s, needs.Tokens)
}

func setTokens(s *agent.UnitStatus, audiences []string) {
	if !SameAudiences(Extended(s).Tokens, audiences) && agentapi.ValidateAudiences(audiences) == nil {
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Tokens = slices.Sorted(slices.Values(audiences)) })
	}
}

// SameAudiences reports whether two valid values of Needs.Tokens differ at most in their order.
func SameAudiences(a, b []string) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(audience string) bool { return !slices.Contains(b, audience) })
}

func setDurations(s *agent.UnitStatus, needs *agent.Needs) {
	if !hasDurations(s, max(0, needs.Timeout), max(0, needs.SleepAfter)) {
		changeExtended(s, func(e *agent.ExtendedStatus) {
			e.Timeout, e.SleepAfter = optionalDuration(needs.Timeout), optionalDuration(needs.SleepAfter)
		})
	}
	want, have := drainPeriod(s, needs), Extended(s).DrainPeriod
	if (want == nil) != (have == nil) || durationOf(want) != durationOf(have) {
		changeExtended(s, func(e *agent.ExtendedStatus) { e.DrainPeriod = want })
	}
}

// drainPeriod returns ExtendedStatus.DrainPeriod. A unit that is stopping keeps its cause, so this is how a cancellation ends its drain.
func drainPeriod(s *agent.UnitStatus, needs *agent.Needs) *metav1.Duration {
	if needs.DrainPeriod < 0 || needs.Canceled && len(needs.Ports) > 0 && Is(s, Stopping) {
		return &metav1.Duration{}
	}
	return optionalDuration(needs.DrainPeriod)
}

func hasDurations(s *agent.UnitStatus, timeout, sleepAfter time.Duration) bool {
	e := Extended(s)
	return durationOf(e.Timeout) == timeout && durationOf(e.SleepAfter) == sleepAfter
}

func durationOf(d *metav1.Duration) time.Duration {
	if d == nil {
		return 0
	}
	return d.Duration
}

// optionalDuration returns nil unless d is positive.
func optionalDuration(d time.Duration) *metav1.Duration {
	if d <= 0 {
		return nil
	}
	return &metav1.Duration{Duration: d}
}
