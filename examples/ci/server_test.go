package main

import (
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controlplane"
)

func TestInvitationHasNoToken(t *testing.T) {
	cfg := serverConfig()
	cfg.DataDir, cfg.Listen = t.TempDir(), "127.0.0.1:0"
	cp, err := controlplane.New(cfg)
	require.NoError(t, err)
	stopped := make(chan error)
	go func() { stopped <- cp.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	require.NoError(t, cp.Ready(t.Context()))

	journal, input, err := os.Pipe()
	require.NoError(t, err)
	defer journal.Close()
	stdout := os.Stdout
	os.Stdout = input
	err = inviteServers(t.Context(), cp)
	os.Stdout = stdout
	require.NoError(t, err)
	require.NoError(t, input.Close())
	printed, err := io.ReadAll(journal)
	require.NoError(t, err)
	require.Equal(t, `servers join with the flags from "ci token create member"`+"\n", string(printed))
}
