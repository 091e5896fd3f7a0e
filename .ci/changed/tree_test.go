package main

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestTestsForAChange(t *testing.T) {
	importing := func(pkg string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte(`package p; import "` + library + "/" + pkg + `"`)}
	}
	plain := &fstest.MapFile{Data: []byte("package p")}
	tree, err := readTree(fstest.MapFS{
		"go.mod": {}, "root_test.go": plain,
		"gateway/a.go": importing("middle"), "gateway/a_test.go": plain, "gateway/testdata/broken.go": {},
		"middle/a.go": importing("leaf"), "leaf/a.go": plain,
		"bench/go.mod": {}, "bench/a_test.go": plain, "bench/costs/a_test.go": importing("leaf"),
	})
	require.NoError(t, err)

	for files, want := range map[string]map[string][]string{
		"gateway/a.go":                       {".": {"./gateway", "./" + layers, "./internal/tests/outages"}},
		"gateway/pages/embedded.html":        {".": {"./gateway", "./internal/tests/outages"}},
		"gateway/a_test.go":                  {".": {"./gateway", "./" + layers}},
		"gateway/testdata/transcript.txt":    {".": {"./gateway"}},
		"leaf/a.go":                          {".": {"./gateway", "./" + layers}},
		"README.md docs/sets.md":             {".": {"./" + manual}},
		"go.mod":                             {".": {".", "./internal/tests/e2e"}},
		"bench/costs/a_test.go bench/go.mod": {".": {"./" + layers}, "bench": {".", "./costs"}},
		".ci/run removed/a.go":               {},
	} {
		require.Equal(t, want, tree.testsFor(strings.Fields(files)), files)
	}
}

func TestSuitesExist(t *testing.T) {
	tree, err := readTree(os.DirFS("../.."))
	require.NoError(t, err)
	packages := slices.Collect(maps.Keys(tree.packages))
	for suite, patterns := range suites {
		require.True(t, tree.tested[suite], "the suite %s has no tests", suite)
		for _, pattern := range patterns {
			matched := slices.ContainsFunc(packages, func(pkg string) bool { return matches(pattern, pkg) })
			require.True(t, matched, "the suite %s lists %s, which matches no package", suite, pattern)
		}
	}
}
