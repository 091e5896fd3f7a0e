package wellknown

import (
	"path"
	"slices"
	"strings"
)

const (
	// GatewayGroup has the users that dial on behalf of many others.
	GatewayGroup = "keelson:gateways"

	// NoQuorumCause is the type of the cause in the 503 of a member that would need a quorum for a request.
	NoQuorumCause = "NoQuorum"

	// ProblemsPath is the one route that is also served without a quorum, since the loss of quorum is among the problems that it reports.
	ProblemsPath = "/keelson/v1/problems"
)

// The prefixes of an agent's user name, and of the two groups in its certificates.
const (
	AgentUserPrefix     = "system:agent:"
	AgentGroupPrefix    = "system:agents:"
	AgentInstancePrefix = "system:agent-instance:"
)

// Agent has the fields of agentapi.ID.
type Agent struct{ Resource, Name, Instance string }

// ParseAgent returns the agent that a user identifies, if the user is an agent.
func ParseAgent(user string, groups []string) (id Agent, ok bool) {
	rest, ok := strings.CutPrefix(user, AgentUserPrefix)
	if !ok {
		return Agent{}, false
	}
	id.Resource, id.Name, _ = strings.Cut(rest, ":")
	for _, g := range groups {
		if instance, ok := strings.CutPrefix(g, AgentInstancePrefix); ok {
			id.Instance = instance
		}
	}
	return id, id.Name != "" && id.Instance != "" && slices.Contains(groups, AgentGroupPrefix+id.Resource)
}

// UnitGroup has the units that call with their tokens.
const UnitGroup = "system:units"

const unitUserPrefix = "system:unit:"

// UnitUser returns the user name of a unit. The namespace of a cluster-scoped one is empty.
func UnitUser(resource, namespace, name string) string {
	return unitUserPrefix + resource + ":" + path.Join(namespace, name)
}

// UnitNamespace returns the namespace of the unit that a user identifies, if the user is a namespaced unit.
func UnitNamespace(user string) (namespace string, ok bool) {
	rest, ok := strings.CutPrefix(user, unitUserPrefix)
	if !ok {
		return "", false
	}
	_, key, _ := strings.Cut(rest, ":")
	namespace, _, ok = strings.Cut(key, "/")
	return namespace, ok
}
