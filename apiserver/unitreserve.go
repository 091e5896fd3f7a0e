package apiserver

import (
	"maps"
	"reflect"

	"github.com/keelson-dev/keelson/apiserver/internal/heapsize"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// A queue of units has to be worked off at a full storage quota, however long it is. So a unit pays in advance for its agent.UnitStatus.
// At a full quota it loses the managed fields of updates and gets only short messages, which keeps it within that amount.
const (
	waitingUnitBytes = 1024
	boundUnitBytes   = 768

	ownStatusBytes = 256 // what the application's own fields of a unit's status can always take, such as for an address
)

// isUnit reports whether a kind is declared in the Runs of some agents.
func isUnit(k *kind.Kind) bool {
	_, savesLogs := k.Handlers[agentapi.SavedLogSubresource]
	return savesLogs && k.Fields[agentapi.PhaseField] != nil
}

func isAgent(k *kind.Kind) bool {
	_, beats := k.Handlers[agentapi.HeartbeatSubresource]
	return beats
}

// unitAdvance returns what an object pays in advance for the rest of its life as a unit.
func unitAdvance(k *kind.Kind, obj kind.Instance) int64 {
	if !isUnit(k) {
		return 0
	}
	switch k.Fields[agentapi.PhaseField](obj) {
	case "", "Waiting":
		return waitingUnitBytes
	case "Succeeded", "Failed", "Canceled":
		return 0
	}
	return boundUnitBytes
}

// advancesUnit reports whether a write is a step in a unit's life, which the unit has paid for. stored is in the storage version.
func (c *call) advancesUnit(old *entry, stored kind.Instance) bool {
	k := c.cache.kind
	if old == nil || c.req.Subresource != subStatus || !isUnit(k) || !isTrusted(c.user) {
		return false
	}
	if old.stored != nil {
		old = old.stored
	}
	phase := k.Fields[agentapi.PhaseField]
	if phase(old.obj) == "Waiting" && phase(stored) == "Waiting" && !advancesRetry(old.obj, stored) { // it only reports why
		return false
	}
	return ownStatusSize(stored) <= max(ownStatusBytes, ownStatusSize(old.obj)) &&
		maps.Equal(stored.GetLabels(), old.obj.GetLabels()) && maps.Equal(stored.GetAnnotations(), old.obj.GetAnnotations())
}

// advancesRetry reports whether a write of a waiting unit is one of the steps before its retry, which add no text.
func advancesRetry(old, unit kind.Instance) bool {
	text := func(unit kind.Instance, name string) string {
		status := reflect.ValueOf(unit).Elem().FieldByName("Status")
		if embedded := status.FieldByName("UnitStatus"); embedded.IsValid() {
			status = embedded
		}
		return status.FieldByName(name).String()
	}
	return text(unit, "Reason") == unitstatus.ReasonRetrying && text(unit, "Message") == text(old, "Message")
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
