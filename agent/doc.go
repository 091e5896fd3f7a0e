// Package agent runs the objects of your own kinds on machines. Such an object is a unit: a job, a server or a VM. A control plane queues
// units and binds them to agents, which run a Go function for each. The example is a complete program, as is docs/getting-started.md.
//
// # Declare units
//
//   - Package app declares a kind of units, as [Units] and a [Runner], and a kind of agents. [Offer] describes what each agent provides.
//   - [Needs] holds a unit's requirements: [Resources], a [Policy] for restarts and lost agents, a [Retry], a [Port], lasting [Data] or
//     sleep.
//   - [DefineSet] adds a kind of [Set], for replicas and rollouts, a unit on each agent, ordered members, arrays or [Spare] units.
//
// # Run them
//
//   - [Join] with a [Config] returns an [Agent], whose Run runs the machine's units.
//   - A [Runner] has the functions for one kind, including [Probes]. Package container provides one that runs containers.
//   - A [Task] gives a run its log, directories, processes, ports, Secrets and peers. [ErrCanceled] lists why a run is stopped.
//   - [github.com/keelson-dev/keelson/controller/controllertest/agenttest] tests all of it in virtual time.
//
// # Use them from a client
//
//   - [UnitStatus] has a unit's [Phase], addresses and last [Stop], and [SetStatus] the progress of a rollout.
//   - [Claim] takes a ready unit from a set, and [GiveUpData] frees a unit from a lost machine.
//   - [client.Typed] has Stream for logs, Exec and Dial. Package gateway sends HTTP requests to units.
//
// # Identity
//
// [Join] verifies the control plane's CA against a hash, and trades a token for a client and a serving certificate, which
// last a year by default and are renewed. The agent is the user system:agent:RESOURCE:NAME in the group system:agents:RESOURCE, where
// RESOURCE is machines.example.com, for example. A token cannot take the name of a live agent. Only a token for that name
// lets another machine take that of a lost one, unless the lost one is ephemeral. Its certificates then stop working, as they do when you
// delete its object, and its Run returns [ErrRemoved]. To shut an agent out and keep its object, pass its user to ControlPlane.Revoke.
// Its Run then returns [ErrRevoked].
//
// To restrict which machines join and with which labels, see [Enrollment], [TokenLimits] and [ReservedLabelPrefix].
//
// # Permissions
//
// An agent may create its own object, read it and write its status. It may read the units that are bound to it, list and
// watch them with a field selector, and write their status. It may record events about both, and read the peers of a unit that has
// Needs.Peers. It may save its units' logs, request their Needs.Tokens and read their Needs.Secrets, so it needs no role for Secrets.
// It may change no labels, owner references or bindings. An RBAC role for its group applies to every machine. It can let them read other
// objects, and call the subresources of other agents and units, but never write those.
//
// # Lost agents
//
// An agent sends four heartbeats per timeout, and the control plane keeps the label agent.keelson.dev/ready on its object ([Ready]).
// When the timeout passes, each unit follows its [LossPolicy].
//
// A restart of the control plane or a change of its leader restarts every timeout. If all agents are silent, Move units stay until some
// agent has been ready for a timeout, and those of ephemeral agents for five further timeouts at most. An agent that returns stops the
// units that were canceled or deleted meanwhile before it starts new ones.
//
// An agent whose Run is canceled gets no new units. Its current units stay until the timeout has passed since its last heartbeat, so
// it has at least three quarters of the timeout to restart.
//
// After a restore, an agent that joined later than the backup finds no object. Its Run returns [ErrRemoved], and a restart registers it.
//
// An [Agent] is safe for concurrent use. Join fails while another agent uses the DataDir.
package agent
