package unitset

import (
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
