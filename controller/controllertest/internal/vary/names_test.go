package vary

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNames(t *testing.T) {
	sample := parse(t, "metadata: {name: a}")
	sized := func(n int) string { return "a" + strings.Repeat("x", n-1) }
	require.Equal(t, []string{sized(253), sized(63), "a.x", "1a"}, Names(sample, nil))
	require.Equal(t, []string{sized(253), sized(63), "1a"}, Names(sample, rejecting(".")))
	require.Equal(t, []string{sized(63), "a.x", "1a"}, Names(sample, rejecting(sized(64))))
	require.Empty(t, Names(sample, rejecting("name")))
}
