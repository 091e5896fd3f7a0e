package footprint

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMatcher(t *testing.T) {
	text := strings.Repeat("a", 5000)
	for _, c := range []struct {
		pattern   string
		wholeText bool
		perLetter float64
	}{
		{pattern: `(`},
		{pattern: `^b`},
		{pattern: `^[a-z]{1,500}$`, perLetter: 0.3}, // it fails after 500 letters
		{pattern: `^[a-z]*$`, perLetter: 3},
		{pattern: `[a-z]{1,500}`, perLetter: 0.5},
		{pattern: `[a-z]{1,500}`, wholeText: true, perLetter: 950},
		{pattern: `[a-z]{1,500}!`, perLetter: 950},
		{pattern: `(?s)^.*\B(?i:A){100}!`, perLetter: 103},
		{pattern: `^(?:.*a{100}!|a)`, perLetter: 102},
	} {
		m := NewMatcher(c.pattern)
		steps := m.Steps(text, c.wholeText, math.MaxInt64)
		require.InDelta(t, c.perLetter, float64(steps)/float64(len(text)), c.perLetter/20+0.01, c.pattern)
		require.LessOrEqual(t, steps, m.MaxSteps(text), c.pattern)
		require.Less(t, m.Steps(text, c.wholeText, 1000), int64(2000), c.pattern)
		require.Equal(t, steps, m.Steps(text, c.wholeText, math.MaxInt64), "an interrupted search leaves nothing behind")
	}
}
