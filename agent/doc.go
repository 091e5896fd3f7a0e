// Package agent connects a process on any machine to a control plane as the agent of a custom kind, as a kubelet is the
// agent of a Node. The control plane lists the kind in its Config.Agents.
//
//	a, err := agent.Join(ctx, agent.Config{
//		Servers: servers, CAHash: hash, Token: token, DataDir: "/var/lib/vms",
//		Kind: machines.Kind(), Object: machine,
//	})
//	defer a.Close()
//	m, err := controller.NewManager(a.Client(), controller.ManagerConfig{})
//	mine := controller.SelectedInformer(m, vms, controller.InformerConfig{FieldSelector: "spec.machine=" + machine.Name})
//	m.AddStandby(a)
//	err = m.Run(ctx)
//
// # Identity
//
// [Join] verifies the control plane's CA against a hash, and trades a token for a client and a serving certificate, which
// last a year by default and are renewed. The agent is the user system:agent:RESOURCE:NAME in the group system:agents:RESOURCE, where
// RESOURCE is machines.example.com, for example. A token cannot take the name of a live agent. It can take that of a lost
// one, whose certificates then stop working. Deleting an agent's object does not revoke its certificates: to shut an agent out,
// pass its user to ControlPlane.Revoke. Its Run then returns [ErrRevoked].
//
// # Permissions
//
// An agent may create its own object, read it and write its status. It may read the units that are bound to it, list and
// watch them with a field selector, and write their status. It may record events about both. It may change no labels, owner
// references or bindings. Bind RBAC roles to its group for anything else. Such a role can let it read other agents and
// units, and call their subresources, but never write them.
//
// # Lost agents
//
// An agent renews a Lease four times per timeout. The control plane keeps the label agent.keelson.dev/ready on its object
// ([Ready]), and unbinds its units when the timeout passes or the object is deleted. Units stay while no agent at all is
// heard, since it is then probably the control plane that was down or unreachable.
//
// An agent whose Run is canceled is not ready at once, so it gets no new units. Its present ones stay until the timeout has
// passed since its last heartbeat, so it has at least three quarters of the timeout to restart. A unit that has ended is never
// unbound: that is one whose pod, from Scheduler.Workload, has the phase Succeeded or Failed.
//
// After a restore, an agent that joined later than the backup finds no object. Its Run returns [ErrRemoved], and a restart registers it.
//
// An agent that cannot reach the control plane keeps running, so a unit may run twice until the agent is back and its
// informer reports the unit as deleted. Stop the unit then. After a restart, stop what the informer does not list.
//
// An [Agent] is safe for concurrent use. Join fails while another agent uses the DataDir.
package agent
