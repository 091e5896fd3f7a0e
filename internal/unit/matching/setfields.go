package matching

import (
	"iter"
	"reflect"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// setFields has the fields of agent.SetSpec that an earlier release ignores. A dot leads into a nested struct.
var setFields = [...]struct {
	goPath, jsonPath string
	level            agentapi.Level
}{
	{"Completions", "completions", agentapi.UnitTermsLevel},
	{"MinAwake", "minAwake", agentapi.RestartLevel},
	{"Ordered", "ordered", agentapi.UnitTermsLevel},
	{"Spare", "spare", agentapi.UnitTermsLevel},
}

// NewSetFields yields the JSON path and the level of each such field that a set has and its earlier version lacks. old may be nil.
func NewSetFields(set, old kind.Instance) iter.Seq2[string, agentapi.Level] {
	return func(yield func(string, agentapi.Level) bool) {
		for _, f := range setFields {
			added := hasField(set, f.goPath) && (old == nil || !hasField(old, f.goPath))
			if added && !yield(f.jsonPath, f.level) {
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
