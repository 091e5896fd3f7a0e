package agentapi

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWaitBeforeFailover(t *testing.T) {
	const s, timeout = time.Second, 40 * time.Second
	for name, c := range map[string]struct{ wait, age, want time.Duration }{
		"small fleet":           {wait: 10 * s, age: 10 * s, want: 10 * s},
		"large fleet":           {wait: 20 * s, age: 10 * s, want: 18 * s},
		"after a slow response": {wait: 30 * s, age: 15 * s, want: 13 * s},
		"second member":         {wait: 30 * s, age: 30 * s, want: 0},
		"expired session":       {wait: 30 * s, age: timeout, want: 30 * s},
	} {
		require.Equal(t, c.want, WaitBeforeFailover(c.wait, c.age, timeout), name)
	}
}
