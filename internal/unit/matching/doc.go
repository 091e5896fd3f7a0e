// Package matching applies the scheduler's rules to one agent, for controllers that must predict whether a unit would be placed there.
// It does not know the application's scheduler plugins. Everything in it is a pure function of its arguments.
package matching

// Tested in internal/tests/sets.
