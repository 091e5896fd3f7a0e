package unitproxy

import (
	"reflect"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
)

// Filter restricts a [Route] to some of a set's available units. Create it with [Where].
//
// A unit leaves the dataplane's table when it stops matching. So does one whose agent is lost, and whose status may be outdated, as soon as
// another matching unit is available. The userspace dataplane then resets its open connections after Config.Drain, while kernel dataplanes
// leave TCP connections open. Neither is a fence: a former primary must itself reject writes.
type Filter struct {
	unitType reflect.Type
	matches  func(kind.Instance) bool
}

// Where returns a filter for the units that match, such as a database's primary. The function is called whenever a unit changes. It must
// depend only on the unit, and must not block or modify it. A unit that cannot be decoded into T does not match.
func Where[T kind.Instance](matches func(unit T) bool) *Filter {
	if matches == nil {
		return &Filter{} // which Run rejects
	}
	return &Filter{reflect.TypeFor[T](), func(unit kind.Instance) bool { return !undecodable.Is(unit) && matches(unit.(T)) }}
}
