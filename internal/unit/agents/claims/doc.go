// Package claims gives the free units of sets to the users who claim them, and guards the label that marks a claimed unit.
package claims

// Tested in agent and internal/tests/sets.
