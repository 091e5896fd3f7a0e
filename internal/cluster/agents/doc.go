// Package agents is the control plane's side of package agent: it authorizes the agents of custom kinds, approves their
// certificates, follows their heartbeats, unbinds the units of those that are lost, and forwards subresources to them.
//
// All state is in the API, in the form that package agentapi describes. Only the time of the last heartbeat is in memory,
// by this process's clock, so a control plane that starts or takes over gives every agent a whole timeout.
package agents
