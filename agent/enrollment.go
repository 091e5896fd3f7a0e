package agent

import (
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// ReservedLabelPrefix is the prefix of the labels that an agent cannot give itself. Only its token, an approval or an administrator sets
// them, and a machine that takes over its name does not inherit them. Use them in Needs.Selector to keep a unit and its Secrets on trusted
// machines.
const ReservedLabelPrefix = agentapi.ReservedPrefix

// Enrollment is a machine's request to become an agent, as controlplane.Agents.Enroll sees it.
type Enrollment struct {
	// Name is the name that the machine asks for.
	Name string

	// TokenID is the part of its token before the dot, or "system:agent-credential:" and an ID for a credential. It is empty if a
	// Returning agent has no usable token.
	TokenID string

	// Labels are the reserved labels that the token confers. For a Returning agent, they are those of its first enrollment.
	Labels map[string]string

	// Returning means that the machine has proved to be the agent of this name, with the key of its expired certificate.
	// It keeps its labels and units.
	Returning bool

	// Replaces is the object that the machine would take over from an agent that is not live. It is nil for a free name, and if Returning.
	Replaces kind.Instance
}

// Verdict is the outcome of a [Decision].
type Verdict string

// The verdicts.
const (
	Admit Verdict = "Admit" // the machine gets its certificate
	Hold  Verdict = "Hold"  // it waits for an operator, or for another verdict
	Deny  Verdict = "Deny"  // its Join fails
)

// Decision is the response to an [Enrollment].
type Decision struct {
	// Verdict is required.
	Verdict Verdict `json:"verdict"`

	// Reason is shown to operators and to the machine.
	Reason string `json:"reason,omitempty"`

	// Labels are reserved labels for the machine, which add to and override its token's. They require Admit.
	Labels map[string]string `json:"labels,omitempty"`
}

// HeldEnrollment is an [Enrollment] that waits for an operator.
type HeldEnrollment struct {
	ID        string    `json:"id"`       // the name of its CertificateSigningRequest, which the machine logs
	Resource  string    `json:"resource"` // of its kind, such as machines.example.com
	Name      string    `json:"name"`
	TokenID   string    `json:"tokenID,omitempty"`
	Returning bool      `json:"returning,omitempty"`
	Replaces  bool      `json:"replaces,omitempty"` // it would take over an existing object
	Reason    string    `json:"reason,omitempty"`
	Since     time.Time `json:"since"`
}

// TokenLimits specifies which machines can join with a token, and with which labels.
type TokenLimits struct {
	// Name is the only name under which a machine can join. Empty means any.
	Name string `json:"name,omitempty"`

	// Uses is how many machines can join, at most 10,000. 0 means any number. Only admitted machines count, each of them once.
	Uses int `json:"uses,omitempty"`

	// Labels are conferred on each machine. Their keys must begin with [ReservedLabelPrefix].
	Labels map[string]string `json:"labels,omitempty"`
}
