package footprint

import (
	"regexp/syntax"
	"sync"
	"unicode/utf8"
)

// Matcher counts the steps that package regexp needs to match a pattern. A step is one instruction at one position of the text, and takes
// about ten nanoseconds. Matching is linear in the text, but [a-z]{1,500}! takes a thousand steps for each letter. The size of a pattern
// does not reveal that: ^[a-z]{1,500}$ is as large, and takes three.
//
// It is safe for concurrent use. An invalid pattern takes no steps.
type Matcher struct {
	program  func() *syntax.Prog
	searches sync.Pool
}

// NewMatcher returns a Matcher that compiles the pattern when it is first used.
func NewMatcher(pattern string) *Matcher {
	return &Matcher{program: sync.OnceValue(func() *syntax.Prog {
		parsed, err := syntax.Parse(pattern, syntax.Perl)
		if err != nil {
			return &syntax.Prog{}
		}
		program, err := syntax.Compile(parsed.Simplify())
		if err != nil {
			return &syntax.Prog{}
		}
		return program
	})}
}

// MaxSteps returns an upper bound of Steps, without reading the text.
func (m *Matcher) MaxSteps(text string) int64 {
	return int64(len(m.program().Inst)) * int64(len(text)+1)
}

// Steps returns the steps of a search for the first match, or of one pass over the whole text. It stops counting soon above limit.
func (m *Matcher) Steps(text string, wholeText bool, limit int64) int64 {
	program := m.program()
	if len(program.Inst) == 0 {
		return 0
	}
	s, _ := m.searches.Get().(*search)
	if s == nil {
		s = &search{program: program, visited: make([]int64, len(program.Inst))}
	}
	defer m.searches.Put(s)
	s.steps, s.matched, s.threads = 0, false, append(s.threads[:0], uint32(program.Start))

	// Threads that have started continue after a match, since a backtracking search may try them first.
	anchored := program.StartCond()&syntax.EmptyBeginText != 0
	previous := endOfText
	for len(s.threads) > 0 && s.steps <= limit {
		if text == "" {
			s.advance(previous, endOfText)
			break
		}
		next, width := utf8.DecodeRuneInString(text)
		s.advance(previous, next)
		previous, text = next, text[width:]
		if !anchored && (wholeText || !s.matched) {
			s.threads = append(s.threads, uint32(program.Start))
		}
	}
	return s.steps
}

const endOfText rune = -1

// search runs a program as a nondeterministic automaton, whose threads are the instructions that it has reached.
type search struct {
	program        *syntax.Prog
	threads, spare []uint32
	position       int64   // counts on across texts, so that visited needs no clearing
	visited        []int64 // by instruction, the last position at which it ran
	steps          int64
	matched        bool
}

// advance runs all threads at the position between two characters, and keeps those that consume the second.
func (s *search) advance(previous, next rune) {
	s.position++
	pending, survivors := s.threads, s.spare[:0]
	for len(pending) > 0 {
		at := pending[len(pending)-1]
		if pending = pending[:len(pending)-1]; s.visited[at] == s.position {
			continue
		}
		s.visited[at] = s.position
		s.steps++

		switch inst := &s.program.Inst[at]; inst.Op {
		case syntax.InstFail:
		case syntax.InstMatch:
			s.matched = true
		case syntax.InstAlt, syntax.InstAltMatch:
			pending = append(pending, inst.Out, inst.Arg)
		case syntax.InstNop, syntax.InstCapture:
			pending = append(pending, inst.Out)
		case syntax.InstEmptyWidth:
			if syntax.EmptyOp(inst.Arg)&^syntax.EmptyOpContext(previous, next) == 0 {
				pending = append(pending, inst.Out)
			}
		default:
			if inst.MatchRune(next) {
				survivors = append(survivors, inst.Out)
			}
		}
	}
	s.threads, s.spare = survivors, pending
}
