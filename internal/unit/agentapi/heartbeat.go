package agentapi

import "time"

// HeartbeatSubresource of an agent's object is a dialog of Heartbeats and Acknowledgments, in JSON. Its signal asks for a tunnel.
const HeartbeatSubresource = "keelson-heartbeat"

// Heartbeat renews an agent's session, or opens one.
type Heartbeat struct {
	Session string `json:"session,omitempty"` // from the last acknowledgment
	InUse   bool   `json:"inUse,omitempty"`   // units depend on the session, so a changed timeout must not replace it
	Renewed int64  `json:"renewed,omitempty"` // the renewTime that the agent last wrote to its Lease, in Unix microseconds
	Late    bool   `json:"late,omitempty"`    // it has had no acknowledgment for half of the timeout
	Notices bool   `json:"notices,omitempty"` // it reads the notices of package tunnel
	Serving bool   `json:"serving,omitempty"` // it runs a unit with ports, and so asks for that package's pulses

	Ping time.Duration `json:"ping,omitempty"` // agent.Config.PingInterval
}

// Acknowledgment promises that a session lasts for TimeoutSeconds after the heartbeat was sent.
type Acknowledgment struct {
	Session        string `json:"session"`
	TimeoutSeconds int64  `json:"timeoutSeconds"`
	RenewLease     bool   `json:"renewLease,omitempty"` // the agent must also write its Lease

	// BackoffSeconds is the longest pause between connections that fail, and the longest extra wait for a response. It grows with the fleet.
	BackoffSeconds int64 `json:"backoffSeconds,omitempty"`

	// Reasons is always true. An agent of release 896201d6 ignores the default of MinFreeBytes without it, so it must be sent until that
	// release is no longer supported.
	Reasons bool `json:"reasons,omitempty"`

	// Pulses promises pulses to an agent that is Serving. It is the number of agents that get them, which determines their interval
	// together with Pace.Pulse.
	Pulses int `json:"pulses,omitempty"`

	// RemoveData means that there are orders for the agent at DataSubresource. Restored is the ID of a cluster that has ever been restored,
	// which needs a report of lasting data even from an agent that has none.
	RemoveData bool   `json:"removeData,omitempty"`
	Restored   uint64 `json:"restored,omitempty"`

	// TokenKey changes with the key that signs the tokens of units. It is empty until there is one.
	TokenKey string `json:"tokenKey,omitempty"`

	// These spare the agent from polling. They are empty if the member does not know them.
	CAs     string `json:"cas,omitempty"`     // see trust.Digest
	Servers string `json:"servers,omitempty"` // the resourceVersion of the Endpoints of the kubernetes Service, or 0 without them
}

// WaitBeforeFailover shortens the wait for an acknowledgment, so that 30% of the session's timeout remains for trying another member.
// age is the time since the last acknowledged heartbeat was sent. An expired session leaves nothing to hurry for.
func WaitBeforeFailover(wait, age, timeout time.Duration) time.Duration {
	if age >= timeout {
		return wait
	}
	return min(wait, max(0, timeout*7/10-age))
}
