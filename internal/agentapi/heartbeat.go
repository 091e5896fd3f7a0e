package agentapi

// HeartbeatSubresource of an agent's object takes a Heartbeat and returns an Acknowledgment, as JSON.
const HeartbeatSubresource = "keelson-heartbeat"

// Heartbeat renews an agent's session, or opens one.
type Heartbeat struct {
	Session string `json:"session,omitempty"` // from the last acknowledgment
	InUse   bool   `json:"inUse,omitempty"`   // units depend on the session, so a changed timeout must not replace it
	Renewed int64  `json:"renewed,omitempty"` // the renewTime that the agent last wrote to its Lease, in Unix microseconds
}

// Acknowledgment promises that a session lasts for TimeoutSeconds after the heartbeat was sent.
type Acknowledgment struct {
	Session        string `json:"session"`
	TimeoutSeconds int64  `json:"timeoutSeconds"`
	RenewLease     bool   `json:"renewLease,omitempty"` // the agent must also write its Lease
}
