package unitneeds

import (
	"slices"

	"github.com/keelson-dev/keelson/agent"
)

// need describes the requirements of a field of agent.Needs.
type need struct {
	field    string // a dot leads into a nested struct
	validate func(*agent.Needs) error

	Feature // zero if the status of a binding does not show the field

	placement placement // zero if units that differ in the field are placed alike; Scope has the reasons for each choice

	// copy is set if the agent, which does not know Needs, enforces the field. It reports whether it has changed the status. It replaces
	// the values that the status points to instead of modifying them.
	copy func(*agent.ExtendedStatus, *agent.Needs, agent.Phase) bool
}

// table has a row for each field.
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
		Name:    "a timeout",
		needed:  func(n *agent.Needs) bool { return n.Timeout != 0 },
		applied: func(e *agent.ExtendedStatus) bool { return e.Timeout != nil },
	}},
	{field: "WaitTimeout", validate: validateWaitTimeout},
	{field: "Retry", validate: validateRetry},
	{field: "Data", validate: validateData, Feature: Feature{ // package lastingdata writes its status
		Name:    "lasting data",
		needed:  func(n *agent.Needs) bool { return n.Data.Keep },
		applied: func(e *agent.ExtendedStatus) bool { return e.Data != nil },
	}},
	{field: "Ports", validate: func(n *agent.Needs) error { return validatePorts(n.Ports) }, copy: copyPorts, Feature: Feature{
		Name:    "ports",
		needed:  func(n *agent.Needs) bool { return len(n.Ports) > 0 },
		applied: func(e *agent.ExtendedStatus) bool { return len(e.Ports) > 0 },
	}},
	{field: "Ports.Private", Feature: Feature{
		Name:    "private ports",
		needed:  func(n *agent.Needs) bool { return slices.ContainsFunc(n.Ports, isPrivate) },
		applied: func(e *agent.ExtendedStatus) bool { return slices.ContainsFunc(e.Ports, isPrivate) },
		partial: publishesPrivate,
	}},
	{field: "SleepAfter", validate: validateSleep, copy: copySleepAfter, Feature: Feature{
		Name:    "sleep",
		needed:  func(n *agent.Needs) bool { return n.SleepAfter != 0 },
		applied: func(e *agent.ExtendedStatus) bool { return e.SleepAfter != nil },
	}},
	{field: "Peers", Feature: Feature{ // the unit controller writes its group
		Name:    "its peers",
		needed:  func(n *agent.Needs) bool { return n.Peers },
		applied: func(e *agent.ExtendedStatus) bool { return e.Group != "" },
	}},
	{field: "Spread", validate: validateSpread, placement: placement{scope: Packing, value: func(n *agent.Needs) any { return n.Spread }}},
	{field: "WholeGang"},
	{field: "DrainPeriod", validate: validateDrainPeriod, copy: copyDrainPeriod, Feature: Feature{
		Name:    "a period for draining",
		needed:  func(n *agent.Needs) bool { return n.DrainPeriod != 0 },
		applied: func(e *agent.ExtendedStatus) bool { return e.DrainPeriod != nil },
	}},
	{field: "Tokens", validate: validateTokens, copy: copyTokens, Feature: Feature{
		Name:    "tokens",
		needed:  func(n *agent.Needs) bool { return len(n.Tokens) > 0 },
		applied: func(e *agent.ExtendedStatus) bool { return len(e.Tokens) > 0 },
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
