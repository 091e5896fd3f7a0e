// Package agents is the control plane's side of package agent. It authorizes agents, guards writes to units, places units, runs their
// controllers, and forwards their subresources. It also assembles these parts, each of which owns its state:
//
//   - enrollment admits machines and signs their certificates.
//   - liveness has sessions, and decides which agents are lost.
//   - avoidance keeps units off the agents on which they fail.
//   - lastingdata knows where the data of units is.
//   - restores decides about the runs that a restored backup lacks.
//   - claims hands out the free units of sets.
//
// They see a pool through package fleet, and change a unit only by sending it the events of package unitstatus.
//
// Agents, their Leases and units are in the API, in the form that package agentapi describes. Sessions, epochs, surges, the monitor and
// saved logs are raw keys of the store, below /keelson/agents/.
package agents

// Tested in agent and internal/tests/sets.
