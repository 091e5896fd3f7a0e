package agents

import (
	"reflect"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/host/heapsize"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// A queue of units must be processed even at a full storage quota, however long it is. So a unit pays in advance for its agent.UnitStatus.
// At a full quota it loses the managed fields of updates and gets only short messages, which keeps it within that amount.
const (
	waitingUnitBytes = 1024
	boundUnitBytes   = 768

	ownStatusBytes = 256 // the size that the application's own status fields can always use, such as for an address
)

// prepaid implements kind.Strategy.Prepaid: a unit pays for the remaining steps of its life cycle.
func (d *declared) prepaid(unit, old kind.Instance) (bytes int64, covered bool) {
	s := d.status(unit)
	if old != nil && !onlyExplainsWait(d.status(old), s) {
		covered = ownStatusSize(unit) <= max(ownStatusBytes, ownStatusSize(old))
	}
	switch state := unitstatus.Of(s); {
	case state.In(unitstate.Waiting):
		return waitingUnitBytes, covered
	case state.In(unitstate.Ended):
		return 0, covered
	}
	return boundUnitBytes, covered
}

// onlyExplainsWait reports whether a write leaves a unit waiting, and is not one of the steps before its retry, which add no text.
func onlyExplainsWait(was, now *agent.UnitStatus) bool {
	waits := func(s *agent.UnitStatus) bool { return s.Phase != "" && unitstatus.Is(s, unitstate.Waiting) } // the first phase is a step
	retries := now.Reason == unitstatus.ReasonRetrying && now.Message == was.Message
	return waits(was) && waits(now) && !retries
}

// ownStatusSize returns the memory that the application's fields of a unit's status refer to. See agentapi.LocateStatus for its shape.
func ownStatusSize(unit kind.Instance) int64 {
	status := reflect.ValueOf(unit).Elem().FieldByName("Status")
	own := reflect.New(status.Type())
	embedded := own.Elem().FieldByName("UnitStatus")
	if !embedded.IsValid() {
		return 0
	}
	empty := heapsize.Of(own.Interface())
	own.Elem().Set(status)
	embedded.SetZero()
	return heapsize.Of(own.Interface()) - empty
}
