package agentapi

import "encoding/json"

// EndOf returns Succeeded or Failed if a unit of a kind with Agents.Field has ended, and otherwise "". podPhase is that of the pod which
// stands for the unit. If it is empty, the unit's own status.phase decides.
func EndOf[Phase ~string](unit any, podPhase Phase) Phase {
	var fields struct {
		Status struct {
			Phase Phase `json:"phase"`
		} `json:"status"`
	}
	if podPhase != "" {
		fields.Status.Phase = podPhase
	} else if data, err := json.Marshal(unit); err == nil {
		_ = json.Unmarshal(data, &fields) // a status of another form has no phase
	}

	if phase := fields.Status.Phase; phase == "Succeeded" || phase == "Failed" {
		return phase
	}
	return ""
}
