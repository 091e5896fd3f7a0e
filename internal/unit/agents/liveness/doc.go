// Package liveness decides which agents are alive. Sessions runs on every member, and Monitor and Prober on the one that leads.
//
// The time of the last heartbeat is only in memory, so a control plane that starts or takes over gives every agent a whole timeout.
package liveness

// Tested in agent and internal/tests/sets.
