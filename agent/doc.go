// Package agent connects a process on any machine to a control plane as the agent of a custom kind, as a kubelet is the
// agent of a Node. The control plane lists the kind in its Config.Agents.
//
//	a, err := agent.Join(ctx, agent.Config{
//		Servers: servers, CAHash: hash, Token: token, DataDir: "/var/lib/vms",
//		Kind: machines.Kind(), Object: machine,
//		Runners: []agent.AnyRunner{agent.Runner[*VM]{Kind: vms, Run: runVM}},
//	})
//	defer a.Close()
//	err = a.Run(ctx)
//
// The control plane declares the kinds that agents run with [Units], [Needs] and [Offer]. The agent runs each with a [Runner], and
// [UnitStatus] is the state that they share. docs/getting-started.md builds a whole program, docs/agents.md describes a unit's life, and
// [github.com/keelson-dev/keelson/controller/controllertest/agenttest] tests agents in virtual time.
//
// # Identity
//
// [Join] verifies the control plane's CA against a hash, and trades a token for a client and a serving certificate, which
// last a year by default and are renewed. The agent is the user system:agent:RESOURCE:NAME in the group system:agents:RESOURCE, where
// RESOURCE is machines.example.com, for example. A token cannot take the name of a live agent. It can take that of a lost
// one, whose certificates then stop working. Deleting an agent's object does not revoke its certificates: to shut an agent out,
// pass its user to ControlPlane.Revoke. Its Run then returns [ErrRevoked].
//
// To restrict who joins and as what, see [Enrollment], [TokenLimits] and [ReservedLabelPrefix].
//
// # Permissions
//
// An agent may create its own object, read it and write its status. It may read the units that are bound to it, list and
// watch them with a field selector, and write their status. It may record events about both, and read the peers of a unit that has
// Needs.Peers. It may change no labels, owner references or bindings.
// Bind RBAC roles to its group for anything else. Such a role can let it read other agents and
// units, and call their subresources, but never write them.
//
// # Lost agents
//
// An agent sends four heartbeats per timeout, and the control plane keeps the label agent.keelson.dev/ready on its object ([Ready]).
// When the timeout passes, each unit follows its [LossPolicy].
//
// A restart of the control plane or a change of its leader begins every timeout again. If all agents are silent, Move units stay until some
// agent has been ready for a timeout, and those of ephemeral agents for five further timeouts at most. An agent that returns stops the
// units that were canceled or deleted meanwhile before it starts new ones.
//
// An agent whose Run is canceled gets no new units. Its present ones stay until the timeout has passed since its last heartbeat, so
// it has at least three quarters of the timeout to restart.
//
// After a restore, an agent that joined later than the backup finds no object. Its Run returns [ErrRemoved], and a restart registers it.
//
// An [Agent] is safe for concurrent use. Join fails while another agent uses the DataDir.
package agent
