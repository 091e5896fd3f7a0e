package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// source has a test that would pass if it ran a second time.
const source = `package m

import (
	"os"
	"testing"
)

func TestFine(t *testing.T) { t.Log("chatter") }

func TestOnce(t *testing.T) {
	if os.Mkdir("ran", 0o755) == nil {
		%s
	}
}
`

func TestRun(t *testing.T) {
	const (
		failed = "failed: example.com/m"
		fine   = "pass example.com/m TestFine\n"
	)
	for name, tc := range map[string]struct {
		statement        string
		err              string
		output, outcomes string
	}{
		"pass": {output: "ok  \texample.com/m", outcomes: fine + "pass example.com/m TestOnce\n"},
		"skip": {
			statement: `t.Skip("no disk")`,
			output:    "example.com/m TestOnce: m_test.go:12: no disk",
			outcomes:  fine + "skip example.com/m TestOnce m_test.go:12: no disk\n",
		},
		"failure":     {statement: `t.Run("a", func(t *testing.T) { t.Fatal("broken") })`, err: failed, output: "broken", outcomes: fine},
		"panic":       {statement: `panic("at once")`, err: failed, output: "panic: at once", outcomes: fine},
		"exit":        {statement: `os.Exit(1)`, err: failed, output: "FAIL\texample.com/m", outcomes: fine},
		"build error": {statement: `os.Nothing()`, err: failed, output: "undefined: os.Nothing"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module example.com/m\n\ngo 1.27\n"), 0o644))
			require.NoError(t, os.WriteFile(filepath.Join(dir, "m_test.go"), fmt.Appendf(nil, source, tc.statement), 0o644))
			const earlier = "pass example.com/earlier TestX\n"
			file := filepath.Join(dir, "outcomes")
			require.NoError(t, os.WriteFile(file, []byte(earlier), 0o644))

			var out strings.Builder
			err := run(file, []string{"go", "-C", dir, "test", "-count", "1", "./..."}, &out)
			if tc.err != "" {
				require.EqualError(t, err, tc.err)
			} else {
				require.NoError(t, err, out.String())
			}
			require.Contains(t, out.String(), tc.output)
			require.NotContains(t, out.String(), "chatter")
			outcomes, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Equal(t, earlier+tc.outcomes, string(outcomes))
		})
	}
}

func TestSlowTestsAreListed(t *testing.T) {
	r := &report{output: map[string]map[string][]string{}}
	r.read(strings.NewReader(`{"Action":"pass","Package":"m","Test":"TestQuick","Elapsed":0.2}
{"Action":"pass","Package":"m","Test":"TestSlow/part","Elapsed":60}
{"Action":"pass","Package":"m","Test":"TestSlow","Elapsed":61.2}`))
	require.Equal(t, []string{"  61s m TestSlow"}, r.slow)
}

func TestOutputEndsWithTheCause(t *testing.T) {
	const leaky = `package m

import (
	"testing"
	"testing/synctest"
)

func TestLeaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 100 {
			go func() { <-make(chan int) }()
		}
		t.Fatal("the cause")
	})
}
`
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module example.com/m\n\ngo 1.27\n"), 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "m_test.go"), []byte(leaky), 0o644))
	var out strings.Builder
	require.Error(t, run(filepath.Join(dir, "outcomes"), []string{"go", "-C", dir, "test", "./..."}, &out))
	lines := strings.Split(out.String(), "\n")
	require.Greater(t, len(lines), 300, "the whole dump is printed too")
	end := strings.Join(lines[len(lines)-30:], "\n")
	require.Contains(t, end, "example.com/m TestLeaks")
	require.Contains(t, end, "the cause")
}

func TestCommandThatTestsNothing(t *testing.T) {
	dir := t.TempDir()
	err := run(filepath.Join(dir, "outcomes"), []string{"go", "-C", dir, "test", "-count", "many"}, new(strings.Builder))
	require.EqualError(t, err, "exit status 2")
}
