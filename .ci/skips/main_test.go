package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const outcomes = `skip github.com/keelson-dev/keelson/store TestAsRoot a_test.go:1: needs root
pass github.com/keelson-dev/keelson/store TestAsUser
pass github.com/keelson-dev/keelson/watch TestSuite/a/b
skip github.com/keelson-dev/keelson/proxy/ipvs TestSuite/a/b a_test.go:2: no IPVS
skip github.com/keelson-dev/keelson FuzzX/seed#1 a_test.go:3:
pass github.com/keelson-dev/keelson/store TestAsRoot
skip github.com/keelson-dev/keelson/store TestAsUser a_test.go:4: root may write everything
skip github.com/keelson-dev/keelson/proxy/ipvs TestSuite/a/b a_test.go:2: still no IPVS
`

func check(t *testing.T, list, outcomes string, conditions ...string) error {
	dir := t.TempDir()
	listFile, outcomesFile := filepath.Join(dir, "list"), filepath.Join(dir, "outcomes")
	require.NoError(t, os.WriteFile(listFile, []byte(list), 0o644))
	require.NoError(t, os.WriteFile(outcomesFile, []byte(outcomes), 0o644))
	return run(listFile, outcomesFile, conditions)
}

func TestUnlistedSkipsCanBePasted(t *testing.T) {
	err := check(t, "# empty\n", outcomes)
	require.Error(t, err)
	_, lines, _ := strings.Cut(err.Error(), "\n\n")
	require.Equal(t, "always . FuzzX/seed#1 no reason given\nalways proxy/ipvs TestSuite/a/b no IPVS", lines)
	require.NoError(t, check(t, lines, outcomes))
}

func TestPatternsAndConditions(t *testing.T) {
	const list = "always * Fuzz* invalid input\n\nno-ipvs  proxy/*  TestSuite/*  no module\n"
	require.NoError(t, check(t, list, outcomes, "no-containers", "no-ipvs"))
	require.ErrorContains(t, check(t, list, outcomes, "no-containers"), "proxy/ipvs TestSuite/a/b")
	require.ErrorContains(t, check(t, "always proxy TestSuite a prefix", outcomes), "proxy/ipvs TestSuite/a/b")
}

func TestBadInput(t *testing.T) {
	require.ErrorContains(t, check(t, "\nalways store TestX\n", outcomes), "line 2")
	require.ErrorContains(t, check(t, "store TestX needs a condition\n", outcomes), "line 1")
	require.ErrorContains(t, check(t, "", "ok store\n"), "unexpected line")
	require.ErrorContains(t, check(t, "", ""), "no test passed")
}

// TestList catches a mistake in the checked-in list at the start of a CI run rather than at its end.
func TestList(t *testing.T) {
	list, err := os.ReadFile("../allowed-skips")
	require.NoError(t, err)
	_, err = parseList(string(list), nil)
	require.NoError(t, err)
	script, err := os.ReadFile("../run")
	require.NoError(t, err)
	for line := range strings.Lines(string(list)) {
		if rest, ok := strings.CutPrefix(line, "no-"); ok {
			feature := strings.Fields(rest)[0]
			require.True(t, strings.Contains(string(script), "\tprobe "+feature+" "), ".ci/run has no probe for no-%s", feature)
		}
	}
}
