package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func TestMain(m *testing.M) { measure.TestMain(m, main) }

// TestTinyRun measures a small cluster once, without kwok, and asserts nothing about its speed.
func TestTinyRun(t *testing.T) {
	var out strings.Builder
	require.NoError(t, command(t.Context(), []string{"-nodes", "3", "-pods", "120", "-rounds", "1", "-kubernetes", "none"}, &out, io.Discard))
	for _, row := range []string{"3 nodes ready", "120 pods ready", "processor time", "memory"} {
		require.Regexp(t, `(?m)^\| `+row+` \| - \| [0-9.]+ (µs|ms|s|kB|MB) \| `, out.String())
	}
}

func TestFindStages(t *testing.T) {
	_, err := findStages("")
	require.ErrorContains(t, err, "needs -stages DIR; want "+stagesSource)
	dir := t.TempDir()
	var want []string
	for _, set := range []string{"node/fast", "node/heartbeat-with-lease", "pod/fast"} {
		_, err := findStages(dir)
		require.ErrorContains(t, err, "has no stages in "+set)
		stage := filepath.Join(dir, set, "a-stage.yaml")
		want = append(want, stage)
		require.NoError(t, os.MkdirAll(filepath.Dir(stage), 0o700))
		require.NoError(t, os.WriteFile(stage, nil, 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(dir, set, "kustomization.yaml"), nil, 0o600))
	}
	stages, err := findStages(dir)
	require.NoError(t, err)
	require.Equal(t, want, stages)
}

func TestBadArguments(t *testing.T) {
	run := func(args ...string) error { return command(t.Context(), args, io.Discard, io.Discard) }
	require.ErrorContains(t, run("-nodes", "1", "-pods", "111"), "at most 110 pods a node")
	require.ErrorContains(t, run("-kubernetes", t.TempDir()), "compat/conformance/build DIR kube-")
}
