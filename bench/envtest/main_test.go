package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) {
	if os.Getenv(orderVariable) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// TestTinyRun runs each measurement that needs no external binaries once, and asserts nothing about the results.
func TestTinyRun(t *testing.T) {
	var out strings.Builder
	require.NoError(t, command(t.Context(), []string{"-tiny", "-kube", "none"}, &out))
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	const span, bytes = `[0-9.]+ (µs|ms|s)`, `[1-9][0-9.]* (kB|MB)`
	require.Len(t, lines, 7)
	require.Equal(t, "| suite | Keelson's programs | in virtual time | × |", lines[0])
	for i, want := range []string{
		"start to ready \\| " + span + ` \| ` + span + ` \| [0-9.]+`, "3 tests \\| " + span + ` \| ` + span + ` \| [0-9.]+`,
		"processor time \\| " + span + ` \| ` + span + ` \| [0-9.]+`,
		"memory of the control plane \\| " + bytes + ` \|  \| `, "memory with the suite's process \\| " + bytes + ` \| ` + bytes + ` \| [0-9.]+`,
	} {
		require.Regexp(t, `^\| `+want+` \|$`, lines[2+i])
	}
}

func TestWrongPrograms(t *testing.T) {
	t.Setenv(assetsVariable, "")
	t.Setenv("PATH", t.TempDir())
	require.ErrorContains(t, command(t.Context(), nil, nil), "compat/conformance/build DIR kube-")
	dir := t.TempDir()
	require.ErrorIs(t, command(t.Context(), []string{"-kube", dir}, nil), os.ErrNotExist)
	require.NoError(t, os.WriteFile(filepath.Join(dir, kubeName), []byte("#!/bin/sh\necho kube-apiserver of Keelson\n"), 0o700))
	require.ErrorContains(t, command(t.Context(), []string{"-kube", dir}, nil), "not that of Kubernetes")
	require.ErrorContains(t, command(t.Context(), []string{"-tests", "0"}, nil), "at least 1")
}
