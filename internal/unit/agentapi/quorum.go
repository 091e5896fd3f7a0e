package agentapi

import "net/http"

// A member without a quorum may have missed a revocation, so it must not use an agent that can reach a quorum.
const (
	// StaleHeader marks a request of such a member. The agent responds with StatusHasQuorum if its heartbeats are acknowledged.
	StaleHeader = "Keelson-Stale"

	// QuorumPath is what such a member requests while it has open connections to an agent. The agent responds only once a heartbeat is
	// acknowledged, with StatusHasQuorum.
	QuorumPath = "/keelson-quorum"

	// StatusHasQuorum is the status code of both responses.
	StatusHasQuorum = http.StatusMisdirectedRequest
)
