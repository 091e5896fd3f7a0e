package main

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

type files map[string]string

func library(size, more string) string {
	return "package lib\nfunc Size() int { return " + size + " }\n" + more
}

func testFile(pkg, body string) string { return "package " + pkg + "\nimport \"testing\"\n" + body }

// released is a module whose tests fail unless they start through .ci/offline.
var released = files{
	"go.mod":            "module example.com/m\ngo 1.27\n",
	".ci/offline":       "#!/bin/sh\nOFFLINE=1 exec \"$@\"\n",
	exceptionsFile:      "# none\n",
	"lib/lib.go":        library("1", "func Old() {}"),
	"lib/testdata/size": "1",
	"lib/size_test.go": `package lib_test
import ("fmt"; "os"; "testing"; "example.com/m/lib")
func TestSize(t *testing.T) {
	t.Run("is 1", func(t *testing.T) {
		if want, _ := os.ReadFile("testdata/size"); fmt.Sprint(lib.Size()) != string(want) { panic("another size") }
	})
	t.Run("is positive", func(t *testing.T) { if lib.Size() <= 0 { t.Fail() } })
}
func TestOffline(t *testing.T) { if os.Getenv("OFFLINE") == "" { t.Fail() } }`,
	"lib/helper_test.go":       "package lib_test\nimport \"example.com/m/lib\"\nfunc old() { lib.Old() }",
	"lib/old_test.go":          testFile("lib_test", "func TestOld(*testing.T) { old() }"),
	"examples/app/main.go":     "package main\nimport \"example.com/m/lib\"\nfunc main() { lib.Old() }\nvar size = lib.Size()",
	"examples/app/app_test.go": testFile("main", "func TestApp(t *testing.T) { if size > 2 { t.Fail() } }"),
}

func TestRun(t *testing.T) {
	const exception = "lib TestSize/is_1 the size was one too small\n"
	resized := func(size, exceptions string) files {
		return files{"lib/lib.go": library(size, "func Old() {}"), "lib/testdata/size": size, exceptionsFile: exceptions}
	}
	for name, c := range map[string]struct {
		changes  files
		patterns []string
		failure  string
		printed  []string
	}{
		"unchanged": {printed: []string{"checked 2 packages", "do not compile: 0"}},
		"today's tests do not run": {changes: files{
			"lib/new_test.go": testFile("lib_test", "func TestNew(t *testing.T) { t.Fail() }"),
			"lib/old_test.go": testFile("lib", "func TestInternal(t *testing.T) { t.Fail() }"),
		}},
		"a changed result":             {changes: resized("2", ""), failure: "lib: tests of release", printed: []string{"another size"}},
		"an exception":                 {changes: resized("2", exception)},
		"a sibling of an exception":    {changes: resized("0", exception), failure: "lib: tests", printed: []string{"is_positive"}},
		"an example":                   {changes: resized("3", exception), failure: "examples/app: tests"},
		"a pattern":                    {changes: resized("3", exception), patterns: []string{"./lib"}},
		"a pattern without tests":      {patterns: []string{"./other"}, failure: "no example or external test"},
		"a stale exception":            {changes: resized("1", exception), failure: "lib TestSize/is_1 does not fail"},
		"an exception without a test":  {changes: resized("1", "lib TestGone it returned too much"), failure: "TestGone does not fail"},
		"an exception elsewhere":       {changes: resized("1", "gone TestSize it returned too much"), failure: "gone: no test"},
		"an exception without reasons": {changes: resized("2", "lib TestSize a changed default"), failure: exceptionsFile + ":1: got"},
		"a broken library":             {changes: resized("x", ""), failure: "no file of the release is the cause"},
		"files that do not compile": {
			changes: files{"lib/lib.go": library("2", "")}, failure: "lib: tests",
			printed: []string{"do not compile: 3", "\texamples/app: ", "\tlib/helper_test.go:", "\tlib/old_test.go:", "another size"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			err := run(checkout(t, c.changes), c.patterns, &out)
			if c.failure == "" {
				require.NoError(t, err, out.String())
			} else {
				require.ErrorContains(t, err, c.failure, out.String())
			}
			for _, want := range c.printed {
				require.Contains(t, out.String(), want)
			}
		})
	}
}

// checkout returns a repository whose only commit is the release, with changes in its working tree.
func checkout(t *testing.T, changes files) string {
	root := &tree{dir: t.TempDir()}
	write := func(all files) {
		for name, content := range all {
			require.NoError(t, root.write(name, []byte(content), 0o755))
		}
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CEILING_DIRECTORIES", filepath.Dir(root.dir))

	write(released)
	commit := []string{"-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "-m", "Release"}
	for _, args := range [][]string{{"init"}, {"add", "."}, commit} {
		_, err := output(root.dir, "git", args...)
		require.NoError(t, err)
	}

	today := files{releasesFile: "earlier\nHEAD\n"}
	maps.Copy(today, changes)
	write(today)
	return root.dir
}
