// Package agents is the control plane's side of package agent: it authorizes the agents of custom kinds, approves their
// certificates, follows their heartbeats, unbinds the units of those that are lost, and forwards subresources to them.
//
// Agents, their Leases and units are in the API, in the form that package agentapi describes. Sessions, epochs, surges, the monitor and
// saved logs are raw keys of the store, below /keelson/agents/. The time of the last heartbeat is only in memory, so a control plane that
// starts or takes over gives every agent a whole timeout.
package agents
