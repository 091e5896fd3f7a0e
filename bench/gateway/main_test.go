package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRun(t *testing.T) {
	var out strings.Builder
	require.NoError(t, command(t.Context(), []string{"-units", "3", "-rounds", "1", "-duration", "10ms"}, &out))
	require.Regexp(t, `(?s)95th percentile \| [\d.]+ m?s \| 20.0 ms m.*set, HTTP/2 POST \| \d.*\| ratio \| [\d.]+ \| 0.80 m`, out.String())
}

func TestBadArguments(t *testing.T) {
	require.ErrorContains(t, command(t.Context(), []string{"-units", "0"}, io.Discard), "from 1 to 5000")
}
