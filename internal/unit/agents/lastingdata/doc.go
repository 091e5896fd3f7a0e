// Package lastingdata knows where the data of units is. Records serves one pool, and Keeper one of its kinds of units.
//
// Lasting data has one source of truth, its owner's agentapi.DataRecord. A unit's status follows that record, for the scheduler and for
// users. Since the status can be behind, a binding and a start each read the record again.
//
//  1. The data controller gives a new unit its agent.DataStatus. Until then the scheduler does not see the unit.
//  2. A binding keeps the current generation, or names a new one.
//  3. The agent creates the directory of a new generation, and has it recorded. Only then does it prepare and start the unit.
//
// In the last step, the unit of a perAgent set inherits the directory that its set has on the machine: see agentapi.DataTransfer.
// A move to another machine is described at agentapi.DataMove.
package lastingdata

// Tested in agent and internal/tests/sets.
