// Package avoidance keeps units off the agents on which they fail. A Tracker follows the runs of one pool, compares each agent with the
// others, and advises the scheduler through its plugins.
package avoidance

// Tested in agent and internal/tests/sets.
