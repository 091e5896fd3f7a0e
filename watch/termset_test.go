package watch_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/watch"
)

func TestResumingCursorsDoNotEachIndexTheWholeHistory(t *testing.T) {
	const agents = 1000
	calls := 0
	log := newLog(t, watch.Config[int]{Index: func(e watch.Event[int]) []string {
		calls++
		return []string{"unbound", e.Key}
	}})
	for i := range agents {
		add(t, log, int64(i+1), fmt.Sprint("agent-", i))
	}
	for i := range agents {
		name := fmt.Sprint("agent-", i)
		got, revision := drain(t, open(t, log, 1, watch.Selector{Terms: []string{name}}))
		require.Equal(t, fmt.Sprintf("%d:%s", i+1, name), got)
		require.EqualValues(t, agents, revision)
	}
	require.Less(t, calls, 20*agents)
}
