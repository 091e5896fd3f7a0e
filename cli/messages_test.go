package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeleteNamesTheAgentThatItWaitsFor(t *testing.T) {
	t.Parallel()
	unit := thing("a", "1", `"phase":"Running","agent":"w1","fence":7`)
	unit = strings.Replace(unit, `"generation"`,
		`"deletionTimestamp":"2026-01-01T00:00:00Z","deletionGracePeriodSeconds":10,"generation"`, 1)
	p := scripted(t, exchange{"", unit}).run("delete thing a").wait()
	require.Contains(t, p.stderr.String(), "Waiting for the agent w1 to stop thing/a")
}

func TestExplainBeginsWithWhyAUnitWaits(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	s.apply(fmt.Sprintf(aTask, "lonely", 1))
	s.until("explain lonely", "number 1 in the queue")
	require.Regexp(t, "^It waits: ", s.do("explain lonely"))
}

func TestFaultsOfOtherContextsDoNotMatter(t *testing.T) {
	t.Parallel()
	u := scripted(t, exchange{"", thing("a", "1", "")})
	before, after, found := strings.Cut(read(t, u.kubeconfig), "contexts:\n")
	require.True(t, found)
	u.kubeconfig = write(t, before+"contexts:\n- {name: other, context: {namespace: [a], user: b, user: c}}\n"+after)
	require.Equal(t, "thing/a\n", u.do("get thing a -o name"))
}
