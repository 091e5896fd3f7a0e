package dashboard

import (
	"slices"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// isArray reports whether an object is a set of units that has a number of completions.
func (o *wireObject) isArray() bool { return o.Status.Array != nil && o.Status.progress() != "" }

// arrayHealth derives an array's health from its conditions. Only a complete array is green, however many of its units are ready.
func (s *wireStatus) arrayHealth() health {
	if at := slices.IndexFunc(s.Conditions, func(c condition) bool { return c.Type == agentapi.ReplicaFailure }); at >= 0 {
		return health{bad, s.Conditions[at].Reason, s.Conditions[at].Message}
	}
	c := s.Conditions[slices.IndexFunc(s.Conditions, func(c condition) bool { return c.Type == agentapi.Progressing })]
	h := health{neutral, c.Reason, c.Message}
	switch {
	case c.Reason == agentapi.Complete:
		h.Tone = good
	case c.Reason == agentapi.Failing, c.Reason == agentapi.IndexesFailed:
		h.Tone = bad
	case c.Reason == agentapi.Running && s.Array.Failed > 0:
		h.Tone = warning
	}
	return h
}
