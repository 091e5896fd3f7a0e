package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// flaky fails or panics when it runs for the first time, and each second time after that.
const flaky = `package %s

import (
	"os"
	"testing"
)

func TestFine(t *testing.T) {}

func TestSecond(t *testing.T) {
	if os.Remove("ran") == nil {
		return
	}
	_ = os.WriteFile("ran", nil, 0o644)
	%s
}
`

func module(t *testing.T, packages map[string]string) (dir string) {
	dir = t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module example.com/m\n\ngo 1.26\n"), 0o644))
	for name, text := range packages {
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name, name+"_test.go"), []byte(text), 0o644))
	}
	return dir
}

func source(name, fails string) string {
	return string(fmt.Appendf(nil, flaky, name, fails))
}

func TestRun(t *testing.T) {
	const imports = "package p\n\nimport (\n\t\"os\"\n\t\"testing\"\n)\n\n"
	for name, tc := range map[string]struct {
		packages       map[string]string
		wrong          string // empty: the run passes
		report, output string
		outcome        string // a line of the file outcomes
	}{
		"a test that fails every second time": {
			packages: map[string]string{"a": source("a", `t.Run("part", func(t *testing.T) { t.Fatal("not today") })`), "b": source("b", "")},
			report:   "-- flaky: example.com/m/a TestSecond\n", output: "not today", outcome: "pass example.com/m/a TestSecond\n",
		},
		"a panic":   {packages: map[string]string{"a": source("a", `panic("at once")`)}, report: "-- flaky: example.com/m/a\n", output: "panic: at once"},
		"an exit":   {packages: map[string]string{"a": source("a", "os.Exit(1)")}, report: "-- flaky: example.com/m/a\n", output: "FAIL\texample.com/m/a"},
		"no chance": {packages: map[string]string{"p": imports + `func TestLost(t *testing.T) { t.Error(os.Args[0] != "") }`}, wrong: "failed 3 times: example.com/m/p TestLost", output: "== again, alone"},
		"no program": {
			packages: map[string]string{"p": imports + `func TestX(t *testing.T) { os.Nothing() }`}, wrong: "the command failed, and no test did", output: "undefined: os.Nothing",
		},
		"a skip": {
			packages: map[string]string{"p": imports + `func TestX(t *testing.T) { t.Skip("no " + os.DevNull) }`},
			output:   "example.com/m/p TestX: p_test.go:8: no /dev/null", outcome: "skip example.com/m/p TestX p_test.go:8: no /dev/null\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("GOFLAGS", "")
			dir, reports := module(t, tc.packages), t.TempDir()
			var out bytes.Buffer
			err := run(reports, []string{"go", "-C", dir, "test", "-count", "1", "./..."}, &out)
			if tc.wrong != "" {
				require.EqualError(t, err, tc.wrong)
			} else {
				require.NoError(t, err, out.String())
			}
			require.Contains(t, out.String(), tc.output)
			outcomes, err := os.ReadFile(filepath.Join(reports, "outcomes"))
			require.NoError(t, err)
			require.Contains(t, string(outcomes), tc.outcome)
			text, _ := os.ReadFile(filepath.Join(reports, "flaky")) // none: nothing was flaky
			if tc.report == "" {
				require.Empty(t, text)
			} else {
				require.Contains(t, string(text), tc.report)
				require.Contains(t, string(text), tc.output)
			}
		})
	}
}
