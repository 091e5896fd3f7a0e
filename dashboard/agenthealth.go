package dashboard

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

// agentAnnotations are the only annotations that a table decodes. Package agentapi describes them.
type agentAnnotations struct {
	OfflineSince string `json:"agent.keelson.dev/offline-since"`
	Problem      string `json:"agent.keelson.dev/problem"`
	Closed       string `json:"agent.keelson.dev/closed"`
}

func (a agentAnnotations) offlineHealth() health {
	message := "The agent has stopped, or sends no heartbeats."
	if a.OfflineSince != "" {
		message += " It has been offline since " + a.OfflineSince + "."
	}
	return health{bad, "Lost", message}
}

func (a agentAnnotations) onlineHealth() health {
	if a.Problem != "" {
		return health{bad, "Unhealthy", "The agent takes no new units: " + a.Problem + "."}
	}
	var closed []string
	for namespace, c := range agentapi.Closures(a.Closed) {
		closed = append(closed, fmt.Sprintf("%s until %s", agentapi.DescribeUnits(namespace), c.Until.Format(time.RFC3339)))
	}
	if len(closed) == 0 {
		return health{Tone: good, State: "Ready"}
	}
	slices.Sort(closed)
	return health{
		warning, "Closed", "Units fail here that work elsewhere. The agent is closed to " + strings.Join(closed, ", and to ") + ".",
	}
}
