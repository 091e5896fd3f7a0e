package main

import (
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controlplane"
)

func TestTheJournalGetsNoToken(t *testing.T) {
	cfg := serverConfig(fakeHost())
	cfg.DataDir, cfg.Listen = t.TempDir(), "127.0.0.1:0"
	cp, err := controlplane.New(cfg)
	require.NoError(t, err)
	stopped := make(chan error)
	go func() { stopped <- cp.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	require.NoError(t, cp.Ready(t.Context()))

	const withoutToken = `servers join with the flags from "ci token create member"` + "\n"
	t.Setenv("NOTIFY_SOCKET", "")
	t.Setenv("JOURNAL_STREAM", "")
	require.Regexp(t, `^servers join with: --join \S+ --ca-hash \S+ --token \S+\n$`, invitation(t, cp))
	for _, variable := range []string{"NOTIFY_SOCKET", "JOURNAL_STREAM"} {
		t.Setenv(variable, "set by systemd")
		require.Equal(t, withoutToken, invitation(t, cp))
		t.Setenv(variable, "")
	}
}

// invitation returns what inviteServers prints.
func invitation(t *testing.T, cp *controlplane.ControlPlane) string {
	output, input, err := os.Pipe()
	require.NoError(t, err)
	defer output.Close()
	stdout := os.Stdout
	os.Stdout = input
	err = inviteServers(t.Context(), cp)
	os.Stdout = stdout
	require.NoError(t, err)
	require.NoError(t, input.Close())
	printed, err := io.ReadAll(output)
	require.NoError(t, err)
	return string(printed)
}
