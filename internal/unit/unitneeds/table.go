package unitneeds

import (
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// need describes the requirements of a field of agent.Needs.
type need struct {
	field    string // a dot leads into a nested struct
	validate func(*agent.Needs) error

	Feature // zero if every release has the field

	placement placement // zero if units that differ in the field are placed alike; Scope has the reasons for each choice

	// copy is set if the agent, which does not know Needs, enforces the field. It reports whether it has changed the status. It replaces
	// the values that the status points to instead of modifying them.
	copy func(*agent.ExtendedStatus, *agent.Needs, agent.Phase) bool
}

// table has a row for each field. Add a new one at the end: ExtendedStatus.Required stores features in this order.
var table = [...]need{
	{field: "Policy", validate: validatePolicy},
	{
		field: "Resources", validate: func(n *agent.Needs) error { return ValidateResources("requests", n.Resources) },
		placement: placement{scope: Fitting, value: func(n *agent.Needs) any { return n.Resources }},
	},
	{
		field: "Gang", validate: validateGang, // with GangSize and WholeGang
		placement: placement{scope: Queueing, value: func(n *agent.Needs) any { return n.Gang }},
	},
	{field: "GangSize"},
	{field: "Priority"},
	{field: "Preempts"},
	{field: "Selector", placement: placement{scope: Matching, value: func(n *agent.Needs) any { return n.Selector }}},
	{field: "Agent", placement: placement{scope: Fitting, value: func(n *agent.Needs) any { return n.Agent }}},
	{field: "Tolerates", placement: placement{scope: Matching, value: func(n *agent.Needs) any { return n.Tolerates }}},
	{field: "Secrets"},
	{field: "Suspended"},
	{field: "Canceled"},
	{field: "Busy"},
	{field: "DeletionCost"},
	{field: "Timeout", validate: validateTimeout, copy: copyTimeout, Feature: Feature{
		Name: "a timeout", Level: agentapi.UnitTermsLevel, Agent: agentapi.TimeoutFeature, Lack: "does not enforce timeouts",
		needed:  func(n *agent.Needs) bool { return n.Timeout != 0 },
		applied: func(e *agent.ExtendedStatus) bool { return e.Timeout != nil },
		drop:    func(n *agent.Needs) { n.Timeout = 0 },
	}},
	{field: "WaitTimeout", validate: validateWaitTimeout, Feature: Feature{
		Name: "a timeout for waiting", Level: agentapi.UnitTermsLevel, needed: func(n *agent.Needs) bool { return n.WaitTimeout != 0 },
	}},
	{field: "Retry", validate: validateRetry, Feature: Feature{
		Name: "retries", Level: agentapi.UnitTermsLevel, needed: func(n *agent.Needs) bool { return n.Retry.Limit != 0 },
	}},
	{field: "Data", validate: validateData, Feature: Feature{ // package lastingdata writes its status
		Name: "lasting data", Level: agentapi.UnitTermsLevel, Agent: agentapi.DataFeature, Lack: "keeps no lasting data",
		needed:  func(n *agent.Needs) bool { return n.Data.Keep },
		applied: func(e *agent.ExtendedStatus) bool { return e.Data != nil },
		drop:    func(n *agent.Needs) { n.Data = agent.Data{} },
	}},
	{field: "Ports", validate: func(n *agent.Needs) error { return validatePorts(n.Ports) }, copy: copyPorts, Feature: Feature{
		Name: "ports", Level: agentapi.UnitTermsLevel, Agent: agentapi.PortsFeature, Lack: "gives a unit no ports",
		needed:  func(n *agent.Needs) bool { return len(n.Ports) > 0 },
		applied: func(e *agent.ExtendedStatus) bool { return len(e.Ports) > 0 },
		drop:    func(n *agent.Needs) { n.Ports = nil },
	}},
	{field: "Ports.Private", Feature: Feature{
		Name: "private ports", Level: agentapi.ServingLevel, Agent: agentapi.PrivatePortsFeature, Lack: "publishes private ports",
		needed:  func(n *agent.Needs) bool { return slices.ContainsFunc(n.Ports, isPrivate) },
		applied: func(e *agent.ExtendedStatus) bool { return slices.ContainsFunc(e.Ports, isPrivate) },
		drop:    dropPrivate,
	}},
	{field: "SleepAfter", validate: validateSleep, copy: copySleepAfter, Feature: Feature{
		Name: "sleep", Level: agentapi.UnitTermsLevel, Agent: agentapi.SleepFeature, Lack: "lets no unit sleep",
		needed:  func(n *agent.Needs) bool { return n.SleepAfter != 0 },
		applied: func(e *agent.ExtendedStatus) bool { return e.SleepAfter != nil },
		drop:    func(n *agent.Needs) { n.SleepAfter = 0 },
	}},
	{field: "Peers", Feature: Feature{ // the unit controller writes its group
		Name: "its peers", Level: agentapi.UnitTermsLevel, Agent: agentapi.PeersFeature, Lack: "shows a unit no peers",
		needed:  func(n *agent.Needs) bool { return n.Peers },
		applied: func(e *agent.ExtendedStatus) bool { return e.Group != "" },
		drop:    func(n *agent.Needs) { n.Peers = false },
	}},
	{field: "Spread", validate: validateSpread, Feature: Feature{
		Name: "spreading", Level: agentapi.UnitTermsLevel, needed: func(n *agent.Needs) bool { return len(n.Spread) > 0 },
	}, placement: placement{scope: Packing, value: func(n *agent.Needs) any { return n.Spread }}},
	{field: "WholeGang", Feature: Feature{
		Name: "its whole gang", Level: agentapi.UnitTermsLevel, needed: func(n *agent.Needs) bool { return n.WholeGang },
	}},
	{field: "DrainPeriod", validate: validateDrainPeriod, copy: copyDrainPeriod, Feature: Feature{
		Name: "a period for draining", Level: agentapi.ServingLevel, Agent: agentapi.DrainFeature, Lack: "drains no connections",
		needed:  func(n *agent.Needs) bool { return n.DrainPeriod != 0 },
		applied: func(e *agent.ExtendedStatus) bool { return e.DrainPeriod != nil },
		drop:    func(n *agent.Needs) { n.DrainPeriod = 0 },
	}},
	{field: "Tokens", validate: validateTokens, copy: copyTokens, Feature: Feature{
		Name: "tokens", Level: agentapi.ServingLevel, Agent: agentapi.TokensFeature, Lack: "gives a unit no tokens",
		needed:  func(n *agent.Needs) bool { return len(n.Tokens) > 0 },
		applied: func(e *agent.ExtendedStatus) bool { return len(e.Tokens) > 0 },
		drop:    func(n *agent.Needs) { n.Tokens = nil },
	}},
}

// Validate returns the first fault in a unit's needs.
func Validate(n *agent.Needs) error {
	for i := range table {
		if validate := table[i].validate; validate != nil {
			if err := validate(n); err != nil {
				return err
			}
		}
	}
	return nil
}

// Copy updates the needs in the status of a bound unit that is in a phase, and reports whether that is a change.
func Copy(e *agent.ExtendedStatus, n *agent.Needs, phase agent.Phase) (changed bool) {
	for i := range table {
		if update := table[i].copy; update != nil && update(e, n, phase) {
			changed = true
		}
	}
	return changed
}
