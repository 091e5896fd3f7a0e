package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/bench/internal/programs"
)

func TestMain(m *testing.M) { measure.TestMain(m, main) }

// TestTinyRun measures every row once, also with the Kubernetes binaries if they are in PATH, and asserts nothing about speed.
func TestTinyRun(t *testing.T) {
	kubernetes, kube := "", `[1-9][0-9.]*[kM]?`
	if _, err := programs.Find("", "kube-scheduler"); err != nil {
		kubernetes, kube = "none", "-"
	}
	var out strings.Builder
	profiles := t.TempDir()
	require.NoError(t, command(t.Context(), []string{"-tiny", "-kubernetes", kubernetes, "-profile", profiles}, &out, io.Discard))
	text := out.String()
	for _, line := range tinyPlan().rows {
		require.Regexp(t, `(?m)^\| `+line.title+` \| `+"[468]"+` \| `+kube+` \| [1-9][0-9.]*[kM]? \| `, text)
		require.FileExists(t, filepath.Join(profiles, line.name+".cpu"))
	}
	require.Regexp(t, `\| 8 nodes, 80 pods \| (-|[0-9,]+ MB) \| [1-9][0-9]* MB \| `, text)
	require.NotContains(t, text, "NaN")
}

func TestBadArguments(t *testing.T) {
	run := func(args ...string) error { return command(t.Context(), args, io.Discard, io.Discard) }
	require.ErrorContains(t, run("-only", "moon"), "there are few, plain, zones")
	require.ErrorContains(t, run("-kubernetes", t.TempDir()), "compat/conformance/build DIR kube-")
	p := fullPlan()
	require.NoError(t, p.restrict("zones,memory"))
	require.Equal(t, []string{"zones", "many", "memory"}, p.names(), "memory is measured with the most nodes")
	p = fullPlan()
	require.NoError(t, p.restrict("zones"))
	require.Equal(t, []string{"zones"}, p.names())
}
