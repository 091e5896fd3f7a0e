package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRun(t *testing.T) {
	var out strings.Builder
	require.NoError(t, command(t.Context(), []string{"-sizes", "8", "-claims", "4", "-agents", "2"}, &out))
	require.Regexp(t, `\| in a burst \| 8.*\n\| while the set refills \| 8`, out.String())
}

func TestBadArguments(t *testing.T) {
	require.ErrorContains(t, command(t.Context(), []string{"-sizes", "10"}, io.Discard), "want numbers from -claims")
}
