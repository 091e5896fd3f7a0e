package main

import (
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/runtime/process"
)

func TestMain(m *testing.M) {
	process.Main()
	os.Exit(m.Run())
}

func TestRunOnProcesses(t *testing.T) {
	var out strings.Builder
	require.NoError(t, command(t.Context(), []string{"-starts", "1", "-rounds", "1"}, &out))
	require.Regexp(t, `\| median \| [\d.]+ m?s \| [\d.]+ m?s \|`, out.String())
}

func TestReport(t *testing.T) {
	const ms = time.Millisecond
	units, pods := []time.Duration{80 * ms, 10 * ms, 60 * ms}, []time.Duration{90 * ms, 96 * ms, 20 * ms}
	require.Contains(t, report(options{endpoint: "socket"}, units, pods),
		"| median | 60.0 ms | 90.0 ms | 1.50 | 1.00 met |\n| 90th percentile | 80.0 ms | 96.0 ms | 1.20 |")
	require.Contains(t, report(options{}, units, pods), "| 50.0 ms missed |")
}

func TestBadArguments(t *testing.T) {
	require.ErrorContains(t, command(t.Context(), []string{"-starts", "101"}, io.Discard), "from 1 to 100")
}
