// Package fleet is the view that the parts of package agents share: a member's store, a pool of agents, and a declared kind of units.
// It has no state of its own. Declared has the only code of the control plane that writes the status of a unit.
package fleet

// Tested in agent and internal/tests/sets.
