package review

import (
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Rounds decide which webhooks or policies see a request a second time: those whose reinvocationPolicy is IfNeeded, when the object was changed
// after they saw it. Each is known by a key.
type Rounds struct {
	v    *Review
	seen map[string]bool // those that want to see later changes, and there were none since
	due  map[string]bool // those that there is something to see for
	left kind.Instance   // the object as the first round left it
}

type roundsOf string // a plugin: the key in Request.Memory

// Rounds are those of a mutating plugin, by its name. Each round of the plugin begins with this call, and ends with End unless the request is refused.
func (v *Review) Rounds(plugin string) *Rounds {
	s, _ := v.Memory[roundsOf(plugin)].(*Rounds)
	if s == nil {
		s = &Rounds{seen: map[string]bool{}, due: map[string]bool{}}
		if v.Memory == nil {
			v.Memory = make(map[any]any, 1)
		}
		v.Memory[roundsOf(plugin)] = s
	}
	s.v = v
	if v.Second && s.left != nil && !kind.Same(s.left, v.Visible()) {
		s.changed()
	}
	return s
}

// Wants reports whether something is to see the request in this round: in the first one, everything.
func (s *Rounds) Wants(key string) bool { return !s.v.Second || s.due[key] }

// Saw notes that something has seen the request, whether it changed the object, and whether it wants to see what others change after it.
func (s *Rounds) Saw(key string, changed, again bool) {
	if changed {
		s.changed()
		s.v.Again()
	}
	if again {
		s.seen[key] = true
	}
}

// End ends a round.
func (s *Rounds) End() {
	if len(s.seen) > 0 && !s.v.Second && s.v.Object != nil && s.v.Verb != admission.Connect { // The options of a stream never change.
		s.left = s.v.Sent(s.v.Kind).Copy(s.v.Visible())
	}
}

// changed makes everything due that has seen the object as it was.
func (s *Rounds) changed() {
	for key := range s.seen {
		s.due[key] = true
	}
	clear(s.seen)
}
