package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestUnitFile(t *testing.T) {
	testenv.Need(t, "systemd", "systemd-analyze", "--version")
	text, err := os.ReadFile("ci-runner.service")
	require.NoError(t, err)
	self, err := os.Executable()
	require.NoError(t, err)
	verify := func(text string) string {
		unit := filepath.Join(t.TempDir(), "ci-runner.service")
		require.NoError(t, os.WriteFile(unit, []byte(strings.ReplaceAll(text, "/usr/local/bin/ci", self)), 0o644))
		out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", unit).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	// A wrong setting is only a warning, and the machine's own units may have some.
	require.NotContains(t, verify(string(text)), "ci-runner.service")
	require.Contains(t, verify(strings.Replace(string(text), "KillMode=mixed", "KillMode=mix", 1)), "ci-runner.service")
}
