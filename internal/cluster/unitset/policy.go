package unitset

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TemplatePolicy returns the policy of the units that a set would create, or the zero value if its template is invalid.
func (s *Sets) TemplatePolicy(obj kind.Instance) agent.Policy {
	set, err := decode(obj)
	if err != nil {
		return agent.Policy{}
	}
	unit, err := s.sampleUnit(set)
	if err != nil {
		return agent.Policy{}
	}
	needs, _ := s.cfg.Needs(unit) // zero after a panic
	return needs.Policy
}
