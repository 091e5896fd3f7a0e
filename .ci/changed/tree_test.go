package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTestsForAChange(t *testing.T) {
	importing := func(pkg string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte(`package p; import "` + library + "/" + pkg + `"`)}
	}
	testedIn := func(suites string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte("package p\n\n// Tested in " + suites + ".\n")}
	}
	plain := &fstest.MapFile{Data: []byte("package p")}
	tree, err := readTree(fstest.MapFS{
		"go.mod": {}, "root_test.go": plain, "doc.go": testedIn("internal/tests/e2e"), "gateway/doc.go": testedIn("internal/tests/outages"),
		"shared/doc.go": testedIn("agent, cli and gateway"),
		"gateway/a.go":  importing("middle"), "gateway/a_test.go": plain, "gateway/testdata/broken.go": {},
		"middle/a.go": importing("leaf"), "leaf/a.go": plain,
		"bench/go.mod": {}, "bench/a_test.go": plain, "bench/costs/a_test.go": importing("leaf"),
	})
	require.NoError(t, err)

	for files, want := range map[string]map[string][]string{
		"gateway/a.go":                       {".": {"./gateway", "./" + layers, "./internal/tests/outages"}},
		"gateway/pages/embedded.html":        {".": {"./gateway", "./internal/tests/outages"}},
		"gateway/a_test.go":                  {".": {"./gateway", "./" + layers}},
		"gateway/testdata/transcript.txt":    {".": {"./gateway"}},
		"shared/doc.go":                      {".": {"./agent", "./cli", "./gateway", "./" + layers}},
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
	require.NotEmpty(t, tree.suites)
	for pkg, suites := range tree.suites {
		for _, suite := range suites {
			require.True(t, tree.tested[suite], "%s/doc.go names %s, which has no tests", pkg, suite)
		}
	}
}

func TestLargePackagesSayWhereTheirTestsAre(t *testing.T) {
	tree, err := readTree(os.DirFS("../.."))
	require.NoError(t, err)
	for pkg, lines := range tree.lines {
		top, _, _ := strings.Cut(pkg, "/")
		isTool := slices.Contains([]string{".ci", "bench", "compat", "examples"}, top) || strings.HasSuffix(pkg, "test")
		if lines > 300 && !tree.tested[pkg] && !isTool {
			assert.NotEmpty(t, tree.suites[pkg], `%s has no tests: end its doc.go with "// Tested in DIRECTORY."`, pkg)
		}
	}
}
