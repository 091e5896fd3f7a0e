package unitset

import (
	"reflect"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TemplateNeeds returns the needs of the units that a set would create, or the zero value if its template is invalid.
func (s *Sets) TemplateNeeds(obj kind.Instance) agent.Needs {
	set, err := decode(obj)
	if err != nil {
		return agent.Needs{}
	}
	unit, err := s.sampleUnit(set)
	if err != nil {
		return agent.Needs{}
	}
	needs, _ := s.cfg.Needs(unit) // zero after a panic
	return needs
}

// newFields has the Go and JSON names of the fields of agent.SetSpec that release 81e41234 ignores.
var newFields = [...]struct{ goName, jsonName string }{
	{"Completions", "completions"},
	{"Ordered", "ordered"},
	{"Spare", "spare"},
}

// NewField returns the JSON name of such a field that a set has and its earlier version lacks, or "". old may be nil.
func NewField(obj, old kind.Instance) string {
	has := func(obj kind.Instance, name string) bool {
		return obj != nil && !reflect.ValueOf(obj).Elem().FieldByName("Spec").FieldByName(name).IsZero()
	}
	for _, f := range newFields {
		if has(obj, f.goName) && !has(old, f.goName) {
			return f.jsonName
		}
	}
	return ""
}
