package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func TestMain(m *testing.M) { measure.TestMain(m, main) }

// TestTinyRun runs each measurement once, and asserts nothing about the results.
func TestTinyRun(t *testing.T) {
	var out strings.Builder
	profiles := t.TempDir()
	require.NoError(t, command(t.Context(), []string{"-tiny", "-profile", profiles}, &out))
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	require.Len(t, lines, 2+len(names()))
	for i, name := range names() {
		require.Regexp(t, `^\| `+name+` \| [1-9][0-9.]* (µs|ms|s) \| [1-9][0-9.]* (µs|ms|s) \| [0-9.]+ \|$`, lines[2+i])
	}
	files, err := os.ReadDir(profiles)
	require.NoError(t, err)
	require.Len(t, files, 2*len(names()))
	require.ErrorContains(t, command(t.Context(), []string{"-only", "Moon"}, &out), "there are ConfigMap")
}
