package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRun(t *testing.T) {
	shell := func(script string, timeout time.Duration) error { return run([]string{"sh", "-c", script}, timeout) }
	require.NoError(t, shell("true", 0))
	require.NoError(t, shell("(sleep 0.1; exit 1) &", time.Hour))
	require.EqualError(t, shell("exit 3", 0), "exit status 3")
	require.EqualError(t, shell("kill -9 $$", 0), "signal: killed")
	require.ErrorContains(t, shell("setsid env -i sleep 86400 &", 0), "a process was left behind")
}
