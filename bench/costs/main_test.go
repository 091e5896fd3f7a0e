package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/bench/internal/revision"
	"github.com/keelson-dev/keelson/runtime/process"
)

func TestMain(m *testing.M) {
	process.Main()
	measure.TestMain(m, main)
}

// TestTinyRun takes every step once, and asserts no cost.
func TestTinyRun(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, revision.Build(t.Context(), revision.WorkingTree, dir, nil, ciPackage))
	p := plan{
		rows: allRows(), units: 3, ciJobs: 2, requests: 4, sets: 2, jobs: 4, commands: 2, objects: 4, dir: dir, ci: filepath.Join(dir, "ci"),
	}
	figures, err := p.round(t.Context(), turns{})
	require.NoError(t, err)
	require.Len(t, figures, 61)
	values := map[string]float64{}
	for _, f := range figures {
		values[f.Name] = f.Value
	}
	for _, name := range []string{
		"claim: writes", "wake-up and sleep: writes", "job of examples/ci: CPU time of the control plane, µs",
		"request through a tunnel: allocations", "job without output: CPU time, µs", "sparse request with many sets: allocations",
		"replica with Spread in the last tenth of a set: allocations",
	} {
		require.Positive(t, values[name], name)
	}
}

func TestTable(t *testing.T) {
	rounds := func(values ...float64) (all [][]figure) {
		for _, value := range values {
			all = append(all, []figure{{Name: "cost", Value: value}})
		}
		return all
	}
	var out strings.Builder
	require.NoError(t, printTable(&out, rounds(1, 6, 3), rounds(2, 4, 12), "old"))
	table, legend, _ := strings.Cut(out.String(), "\n\n")
	require.Equal(t, "this build old ratio range of ratios cost 3.00 4.00 0.50 0.25 to 1.50", strings.Join(strings.Fields(table), " "))
	require.Contains(t, legend, "Below 1, this build is better")
}

func TestBadArguments(t *testing.T) {
	for args, want := range map[string]string{
		"-rows claims,pods":        `-rows has "pods", want some of claims,wake-ups`,
		"-rows claims,claims":      `-rows has "claims" twice`,
		"-rows claims -requests 5": "-requests has no effect on the rows claims: add tunnel or sets to -rows",
		"-rows jobs -jobs 0":       "the rows jobs have nothing to measure",
		"-units 0":                 "-units is 0, want at least 1",
		"claims":                   `got the argument "claims"`,
		"-against no-such-commit":  "-against no-such-commit: want a commit or a build of this command",
		"-against .":               "it is a directory",
		"-against main.go":         "the row ci needs a build of examples/ci in the same directory",
	} {
		require.ErrorContains(t, run(t.Context(), strings.Fields(args)), want)
	}
}
