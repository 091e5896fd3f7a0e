package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/runtime/process"
)

func TestMain(m *testing.M) {
	process.Main()
	measure.TestMain(m, main)
}

// TestTinyRun takes every step once, and asserts no cost.
func TestTinyRun(t *testing.T) {
	p := plan{jobs: 4, commands: 2, objects: 4, dir: t.TempDir()}
	figures, err := p.round(t.Context(), turns{})
	require.NoError(t, err)
	require.Len(t, figures, 31)
	require.Equal(t, "job without output: CPU time, µs", figures[0].Name)
	require.Positive(t, figures[0].Value)
}
