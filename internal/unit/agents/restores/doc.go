// Package restores reconciles the runs on machines with a restored backup.
//
// An agent keeps a run whose binding has vanished, and asks the Server about it. Meanwhile it also asks before each first start. The Server
// adopts the run, keeps it, or releases it together with the start that needs its name, data or resources. Any member responds, from
// consistent reads. It stores only the runs that each agent holds, and whose turn it is in each set.
//
// Machines know more than the backup, but choose nothing: a request changes only units that are bound or pinned to its sender, or that have
// ended there. Exclusive units are never held.
//
// No version of a unit gets data that a later one has written, unless it was ordered after that one (orders.go). Nothing else waits without
// a limit, except for agents that have yet to report. Jobs wait until agents have had the time to report their results (results.go).
package restores

// Tested in agent and internal/tests/sets.
