// Package unitstate is the model of a unit's life cycle: its states, the transitions between them, and what each stop means.
//
// Agents, the control plane, the gateway and the command line all use it, so it does not import package agent, which declares the public
// types. It sees a status as [Facts]. Package unitstatus reads and changes the stored status.
package unitstate
