package unitneeds

import (
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/agent"
)

// Scope selects the needs that affect one aspect of a unit's placement, for code that asks whether two units are placed alike.
// Each scope includes the earlier ones, so a row of the table names only the first that has its field.
type Scope int

const (
	// Matching has the needs that are compared with an agent's properties. A bound unit may change them as long as that does not
	// exclude its agent.
	Matching Scope = iota + 1

	// Fitting has all needs that decide which agents could run the unit if they were empty. A bound unit cannot change the additional
	// ones and stay: the API rejects other resources, and another agent's name evicts it.
	Fitting

	// Packing adds the needs that depend on the units which are already placed. Units that differ only in those still run on the same
	// agents, so their failures are comparable.
	Packing

	// Queueing adds the needs that make a unit wait for other units, although an agent would take it.
	Queueing
)

// placement is the part of a row for a field that affects placement.
type placement struct {
	scope Scope
	value func(*agent.Needs) any
}

// Values returns the needs in the scope, for a key or a hash that is not stored. They share their maps and slices with n.
func (s Scope) Values(n *agent.Needs) []any {
	values := make([]any, 0, 8) // with capacity for the caller's own parts of the key
	for i := range table {
		if p := &table[i].placement; p.value != nil && p.scope <= s {
			values = append(values, p.value(n))
		}
	}
	return values
}

// Equal reports whether two units have the same needs in the scope. An empty map or slice equals nil.
func (s Scope) Equal(a, b *agent.Needs) bool {
	return equality.Semantic.DeepEqual(s.Values(a), s.Values(b))
}
