package matching

import (
	"iter"
	"reflect"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// setField is a field of agent.SetSpec, and the level that every member must have for it. A dot leads into a nested struct.
type setField struct {
	goPath, jsonPath string
	level            agentapi.Level
}

// setFields has the fields that an earlier release ignores. The row of Completions stands for the other fields of arrays too, so that an
// existing array can always be suspended or canceled.
var setFields = [...]setField{
	{goPath: "Completions", jsonPath: "completions", level: agentapi.UnitTermsLevel},
	{goPath: "MinAwake", jsonPath: "minAwake", level: agentapi.RestartLevel},
	{goPath: "Ordered", jsonPath: "ordered", level: agentapi.UnitTermsLevel},
	{goPath: "Spare", jsonPath: "spare", level: agentapi.UnitTermsLevel},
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
