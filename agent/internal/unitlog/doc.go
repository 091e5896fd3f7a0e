// Package unitlog keeps the output of an agent's units in files, within a limit for each and one for all, and masks secrets in it.
// A write never fails, and never waits for a reader. Its types are safe for concurrent use.
package unitlog

// Tested in agent.
