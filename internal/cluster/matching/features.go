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
}

var features = [...]Feature{
	{"a timeout", membership.UnitTermsLevel, agentapi.TimeoutFeature, "does not enforce timeouts",
		func(n *agent.Needs) bool { return n.Timeout != 0 }},
	{"a timeout for waiting", membership.UnitTermsLevel, "", "", func(n *agent.Needs) bool { return n.WaitTimeout != 0 }},
	{"retries", membership.UnitTermsLevel, "", "", func(n *agent.Needs) bool { return n.Retry.Limit != 0 }},
	{"lasting data", membership.UnitTermsLevel, agentapi.DataFeature, "keeps no lasting data",
		func(n *agent.Needs) bool { return n.Data.Keep }},
	{"ports", membership.UnitTermsLevel, agentapi.PortsFeature, "gives a unit no ports",
		func(n *agent.Needs) bool { return len(n.Ports) > 0 }},
	{"private ports", membership.ServingLevel, agentapi.PrivatePortsFeature, "publishes private ports",
		func(n *agent.Needs) bool {
			return slices.ContainsFunc(n.Ports, func(p agent.Port) bool { return p.Private })
		}},
	{"sleep", membership.UnitTermsLevel, agentapi.SleepFeature, "lets no unit sleep",
		func(n *agent.Needs) bool { return n.SleepAfter != 0 }},
	{"its peers", membership.UnitTermsLevel, agentapi.PeersFeature, "shows a unit no peers",
		func(n *agent.Needs) bool { return n.Peers }},
	{"spreading", membership.UnitTermsLevel, "", "", func(n *agent.Needs) bool { return len(n.Spread) > 0 }},
	{"its whole gang", membership.UnitTermsLevel, "", "", func(n *agent.Needs) bool { return n.WholeGang }},
	{"a period for draining", membership.ServingLevel, agentapi.DrainFeature, "drains no connections",
		func(n *agent.Needs) bool { return n.DrainPeriod != 0 }},
	{"tokens", membership.ServingLevel, agentapi.TokensFeature, "gives a unit no tokens",
		func(n *agent.Needs) bool { return len(n.Tokens) > 0 }},
}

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
