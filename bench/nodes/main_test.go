package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/bench/internal/programs"
)

func TestMain(m *testing.M) { measure.TestMain(m, main) }

// TestTinyRun has a small cluster measured once, beside kwok where PATH has Kubernetes' programs, and says nothing about how fast it was.
func TestTinyRun(t *testing.T) {
	kubernetes, kwok := "", `[0-9.]+ (µs|ms|s|kB|MB)`
	if _, err := programs.Find("", "kube-scheduler"); err != nil {
		kubernetes, kwok = "none", "-"
	}
	var out strings.Builder
	require.NoError(t, command(t.Context(), []string{"-nodes", "3", "-pods", "120", "-rounds", "1", "-kubernetes", kubernetes}, &out, io.Discard))
	for _, row := range []string{"3 nodes ready", "120 pods ready", "processor time", "memory"} {
		require.Regexp(t, `(?m)^\| `+row+` \| `+kwok+` \| [0-9.]+ (µs|ms|s|kB|MB) \| `, out.String())
	}
}

func TestBadArguments(t *testing.T) {
	run := func(args ...string) error { return command(t.Context(), args, io.Discard, io.Discard) }
	require.ErrorContains(t, run("-nodes", "1", "-pods", "111"), "at most 110 pods a node")
	require.ErrorContains(t, run("-kubernetes", t.TempDir()), "compat/conformance/build DIR kube-")
}
