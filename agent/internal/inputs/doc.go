// Package inputs provides the objects that an agent's units read: Secrets, the agent's own object, and their peers. A [Cache] fetches or
// watches each object once for all units. Each binding has a [Reader], which returns the last known values while the control plane is
// unreachable, and keeps them on disk for a unit that may start offline. Both are safe for concurrent use.
package inputs

// Tested in agent.
