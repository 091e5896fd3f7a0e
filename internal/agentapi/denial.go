package agentapi

import (
	"strings"
	"time"
)

// An agent whose certificate has expired can read only its own certificate requests. So it recognizes these parts of their denials, which
// must not change.
const (
	// ReplacedDenial means that its name belongs to another machine.
	ReplacedDenial = "another agent has joined under the name"

	// CopyDenial means that a live agent has renewed the same certificate. The agents' timeout follows, and ends the message.
	CopyDenial = "belongs to a live agent with a newer copy of this data directory: stop that one and wait "
)

// ParseCopyDenial returns the timeout in a message that contains CopyDenial.
func ParseCopyDenial(message string) (timeout time.Duration, ok bool) {
	_, rest, _ := strings.Cut(message, CopyDenial)
	timeout, err := time.ParseDuration(rest)
	return timeout, err == nil
}
