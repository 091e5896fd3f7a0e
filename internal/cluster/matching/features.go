package matching

import (
	"iter"
	"reflect"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/membership"
)

// Feature is a part of agent.Needs that an earlier release ignores.
type Feature struct {
	// Name completes "it needs".
	Name string

	// Level is what every member must have.
	Level membership.Level

	// Agent is the feature that the unit's agent must report, or "" if only the control plane's members matter. Lack then completes
	// "an earlier release, which".
	Agent, Lack string

	needed func(*agent.Needs) bool

	// These are set with Agent. applied reports whether a binding has the feature. drop removes it from needs, whose slices are shared.
	applied func(*agent.ExtendedStatus) bool
	drop    func(*agent.Needs)
}

var features = [...]Feature{
	{
		Name: "a timeout", Level: membership.UnitTermsLevel, Agent: agentapi.TimeoutFeature, Lack: "does not enforce timeouts",
		needed:  func(n *agent.Needs) bool { return n.Timeout != 0 },
		applied: func(e *agent.ExtendedStatus) bool { return e.Timeout != nil },
		drop:    func(n *agent.Needs) { n.Timeout = 0 },
	},
	{Name: "a timeout for waiting", Level: membership.UnitTermsLevel, needed: func(n *agent.Needs) bool { return n.WaitTimeout != 0 }},
	{Name: "retries", Level: membership.UnitTermsLevel, needed: func(n *agent.Needs) bool { return n.Retry.Limit != 0 }},
	{
		Name: "lasting data", Level: membership.UnitTermsLevel, Agent: agentapi.DataFeature, Lack: "keeps no lasting data",
		needed:  func(n *agent.Needs) bool { return n.Data.Keep },
		applied: func(e *agent.ExtendedStatus) bool { return e.Data != nil },
		drop:    func(n *agent.Needs) { n.Data = agent.Data{} },
	},
	{
		Name: "ports", Level: membership.UnitTermsLevel, Agent: agentapi.PortsFeature, Lack: "gives a unit no ports",
		needed:  func(n *agent.Needs) bool { return len(n.Ports) > 0 },
		applied: func(e *agent.ExtendedStatus) bool { return len(e.Ports) > 0 },
		drop:    func(n *agent.Needs) { n.Ports = nil },
	},
	{
		Name: "private ports", Level: membership.ServingLevel, Agent: agentapi.PrivatePortsFeature, Lack: "publishes private ports",
		needed:  func(n *agent.Needs) bool { return slices.ContainsFunc(n.Ports, isPrivate) },
		applied: func(e *agent.ExtendedStatus) bool { return slices.ContainsFunc(e.Ports, isPrivate) },
		drop: func(n *agent.Needs) {
			n.Ports = slices.Clone(n.Ports)
			for i := range n.Ports {
				n.Ports[i].Private = false
			}
		},
	},
	{
		Name: "sleep", Level: membership.UnitTermsLevel, Agent: agentapi.SleepFeature, Lack: "lets no unit sleep",
		needed:  func(n *agent.Needs) bool { return n.SleepAfter != 0 },
		applied: func(e *agent.ExtendedStatus) bool { return e.SleepAfter != nil },
		drop:    func(n *agent.Needs) { n.SleepAfter = 0 },
	},
	{
		Name: "its peers", Level: membership.UnitTermsLevel, Agent: agentapi.PeersFeature, Lack: "shows a unit no peers",
		needed:  func(n *agent.Needs) bool { return n.Peers },
		applied: func(e *agent.ExtendedStatus) bool { return e.Group != "" },
		drop:    func(n *agent.Needs) { n.Peers = false },
	},
	{Name: "spreading", Level: membership.UnitTermsLevel, needed: func(n *agent.Needs) bool { return len(n.Spread) > 0 }},
	{Name: "its whole gang", Level: membership.UnitTermsLevel, needed: func(n *agent.Needs) bool { return n.WholeGang }},
	{
		Name: "a period for draining", Level: membership.ServingLevel, Agent: agentapi.DrainFeature, Lack: "drains no connections",
		needed:  func(n *agent.Needs) bool { return n.DrainPeriod != 0 },
		applied: func(e *agent.ExtendedStatus) bool { return e.DrainPeriod != nil },
		drop:    func(n *agent.Needs) { n.DrainPeriod = 0 },
	},
	{
		Name: "tokens", Level: membership.ServingLevel, Agent: agentapi.TokensFeature, Lack: "gives a unit no tokens",
		needed:  func(n *agent.Needs) bool { return len(n.Tokens) > 0 },
		applied: func(e *agent.ExtendedStatus) bool { return len(e.Tokens) > 0 },
		drop:    func(n *agent.Needs) { n.Tokens = nil },
	},
}

func isPrivate(p agent.Port) bool { return p.Private }

// setFields has the fields of agent.SetSpec that an earlier release ignores. A dot leads into a nested struct.
var setFields = [...]struct {
	goPath, jsonPath string
	level            membership.Level
}{
	{"Completions", "completions", membership.UnitTermsLevel},
	{"Ordered", "ordered", membership.UnitTermsLevel},
	{"Spare", "spare", membership.UnitTermsLevel},
}

// NewSetFields yields the JSON path and the level of each such field that a set has and its earlier version lacks. old may be nil.
func NewSetFields(set, old kind.Instance) iter.Seq2[string, membership.Level] {
	return func(yield func(string, membership.Level) bool) {
		for _, f := range setFields {
			if hasField(set, f.goPath) && (old == nil || !hasField(old, f.goPath)) && !yield(f.jsonPath, f.level) {
				return
			}
		}
	}
}

func hasField(set kind.Instance, path string) bool {
	v := reflect.ValueOf(set)
	for name := range strings.SplitSeq("Spec."+path, ".") {
		if v = reflect.Indirect(v).FieldByName(name); v.IsZero() {
			return false
		}
	}
	return true
}

// NewFeatures yields the features that now needs and before does not. before may be nil.
func NewFeatures(now, before *agent.Needs) iter.Seq[Feature] {
	return func(yield func(Feature) bool) {
		for _, f := range features {
			if f.needed(now) && (before == nil || !f.needed(before)) && !yield(f) {
				return
			}
		}
	}
}

// FeatureSet returns a value that is equal for needs with the same features, and 0 for those with none.
func FeatureSet(needs *agent.Needs) (set uint) {
	for i, f := range features {
		if f.needed(needs) {
			set |= 1 << i
		}
	}
	return set
}

// Lacks returns what an agent with some features does not do of NewFeatures, as in Feature.Lack, or "".
func Lacks(reported []string, now, before *agent.Needs) string {
	for f := range NewFeatures(now, before) {
		if f.Agent != "" && !slices.Contains(reported, f.Agent) {
			return f.Lack
		}
	}
	return ""
}
