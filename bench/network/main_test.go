package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

func TestMain(m *testing.M) { measure.TestMain(m, main) }

// TestTinyRun measures Keelson alone, and asserts nothing about its speed.
func TestTinyRun(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		testenv.NeedNftables(t)
		var out strings.Builder
		require.NoError(t, command(t.Context(), strings.Fields("-kube-proxy none -coredns none -services 5 -rounds 1 -changes 2 -duration 10ms"), &out))
		for _, row := range []string{"first sync", "endpoint change, CPU time", "cluster names, queries a second", "forwarded names, CPU time a query"} {
			require.Regexp(t, `(?m)^\| `+row+` \| - \| [0-9.]+`, out.String())
		}
	})
}

func TestBadArguments(t *testing.T) {
	require.ErrorContains(t, command(t.Context(), nil, io.Discard), "want -kube-proxy or -coredns; go -C bench doc ./network")
	require.ErrorContains(t, command(t.Context(), []string{"-coredns", "none", "-services", "0"}, io.Discard), "at least 1")
}
