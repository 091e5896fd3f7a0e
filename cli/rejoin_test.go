package cli_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAgentReportsOnlyARealJoin(t *testing.T) {
	t.Parallel()
	own, other := startServer(t, t.TempDir(), ""), startServer(t, t.TempDir(), "")
	line := "agent --data-dir " + t.TempDir() + " --name "
	first := run(t, line+"a "+own.do("token create agent"))
	first.await(t, "a has joined")
	first.stop().succeeds(t)
	run(t, line+"b").fails(t, 1, `start it with the name "a"`)

	join, _, _ := strings.Cut(other.do("token create agent"), "--ca-hash")
	misdirected := run(t, line+"a "+join)
	misdirected.await(t, "belongs to another cluster")
	misdirected.stop().succeeds(t)
	require.NotContains(t, misdirected.stderr.String(), "has joined")

	run(t, line+"a").await(t, "a has joined") // the wrong address was not saved
}
