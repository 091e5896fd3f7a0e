package agents

import (
	"reflect"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// extendedOf returns a copy of UnitStatus.Keelson, or the zero value.
func extendedOf(s *agent.UnitStatus) agent.ExtendedStatus {
	if s.Keelson == nil {
		return agent.ExtendedStatus{}
	}
	return *s.Keelson
}

// changeExtended replaces UnitStatus.Keelson, which may be shared, by a changed copy. That is never nil, since a write that omits the
// field keeps the stored value.
func changeExtended(s *agent.UnitStatus, change func(*agent.ExtendedStatus)) {
	e := extendedOf(s)
	change(&e)
	s.Keelson = &e
}

// omitIfEmpty gives UnitStatus.Keelson the form in which it is stored.
func omitIfEmpty(s *agent.UnitStatus) {
	if s.Keelson != nil && reflect.ValueOf(s.Keelson).Elem().IsZero() {
		s.Keelson = nil
	}
}

// termsOf returns the fields of UnitStatus.Keelson that only the control plane writes.
func termsOf(s *agent.UnitStatus) agent.ExtendedStatus {
	e := extendedOf(s)
	return agent.ExtendedStatus{
		Timeout: e.Timeout, Retries: e.Retries, RetryAt: e.RetryAt, Devices: e.Devices, Predecessor: e.Predecessor,
		Group: e.Group, GangStarts: e.GangStarts, GangFence: e.GangFence, Data: e.Data, Ports: e.Ports,
		Asleep: e.Asleep, Sleeps: e.Sleeps, SleepAfter: e.SleepAfter,
	}
}

func sameTerms(a, b *agent.UnitStatus) bool {
	x, y := termsOf(a), termsOf(b)
	return reflect.DeepEqual(&x, &y) || equality.Semantic.DeepEqual(&x, &y) // the second would grow the stack of each report
}

// dropTerms removes what no longer applies after a write that ends or unbinds a unit. An ended unit keeps its devices as a record.
func dropTerms(was, now *agent.UnitStatus) {
	ends, unbinds := now.Ended() && !was.Ended(), was.Agent != "" && now.Agent == ""
	if !ends && !unbinds {
		return
	}
	changeExtended(now, func(e *agent.ExtendedStatus) {
		e.Timeout, e.Predecessor, e.Prepared = nil, "", false
		e.Ports, e.Addresses = nil, nil
		e.SleepAfter = nil
		if ends {
			e.RetryAt = nil
		}
		if unbinds {
			e.Devices = nil
		}
	})
}

// applyNeeds completes the status of a bound unit in any write, so that following its needs costs no write of its own. needs returns
// those of the unit as it is written.
func (d *declared) applyNeeds(was, now *agent.UnitStatus, needs func() (agent.Needs, error)) {
	if !holds(was) || now.Agent == "" || now.Phase == agent.Succeeded {
		return
	}
	current, err := needs()
	if err != nil { // guard and the scheduler report it
		return
	}
	d.retryIfDue(was, now, current.Retry)
	if holds(now) {
		copyNeeds(now, &current)
	}
}

// followNeeds does to the status before a write what applyNeeds has done to the one after it, so that guard sees no difference.
func (d *declared) followNeeds(unit kind.Instance, was, now *agent.UnitStatus) {
	before, after := extendedOf(was), extendedOf(now)
	if !holds(now) || hasDurations(was, durationOf(after.Timeout), durationOf(after.SleepAfter)) && samePorts(before.Ports, after.Ports) {
		return
	}
	needs, _ := d.needs(unit)
	want := agent.UnitStatus{Phase: now.Phase, Keelson: was.Keelson}
	copyNeeds(&want, &needs)
	omitIfEmpty(&want)
	was.Keelson = want.Keelson
}

// copyNeeds tells a bound unit's agent, which does not know Needs, those that it enforces.
func copyNeeds(s *agent.UnitStatus, needs *agent.Needs) {
	setDurations(s, needs)
	setPorts(s, needs.Ports)
}

func setDurations(s *agent.UnitStatus, needs *agent.Needs) {
	if !hasDurations(s, max(0, needs.Timeout), max(0, needs.SleepAfter)) {
		changeExtended(s, func(e *agent.ExtendedStatus) {
			e.Timeout, e.SleepAfter = optionalDuration(needs.Timeout), optionalDuration(needs.SleepAfter)
		})
	}
}

func hasDurations(s *agent.UnitStatus, timeout, sleepAfter time.Duration) bool {
	e := extendedOf(s)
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
