package agentapi

// Retrying is the reason of a unit that waits for a retry.
const Retrying = "Retrying"

// IsFailure reports whether the reason in a unit's status is one with which an agent reports a failure, as opposed to an interruption.
func IsFailure(reason string) bool {
	switch reason {
	case "Error", TimedOut, OOMKilled, ProbeFailed, StartError, PrepareFailed:
		return true
	}
	return false
}
