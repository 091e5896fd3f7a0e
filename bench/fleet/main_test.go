package main

import (
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func TestMain(m *testing.M) { measure.TestMain(m, main) }

// TestTinyRun takes every step once, and asserts no cost.
func TestTinyRun(t *testing.T) {
	for flags, rows := range map[string][]string{
		"-shared -timeout 6s -objects 0":                {"over shared sockets", "all reconnected after a restart"},
		"-members 3 -restart=false -objects 10 -sets 5": {"beside 5 sets", "in a set of 10", "| TCP |", "| JSON of an object | 2.0 kB |"},

		"-members 3 -restart=false -objects 0 -real 4 -traffic 50ms": {"traffic: failed requests | 0 of", "no quorum: failed requests | 0 of"},
	} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			dir, profiles := t.TempDir(), t.TempDir()
			args := append(strings.Fields("-agents 4 -real 2 -jobs 8 -hold 100ms "+flags), "-dir", dir, "-agent-dir", dir, "-profile", profiles)
			var out strings.Builder
			require.NoError(t, command(t.Context(), args, &out, t.Output()))
			for _, row := range append(rows, "CPU for one job", "| agents declared lost | 0 of 4 |", "| units moved | 0 of 4 |") {
				require.Contains(t, out.String(), row)
			}
			require.FileExists(t, filepath.Join(profiles, "4-rest-0.cpu"))
			left, err := os.ReadDir(dir)
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

func TestInvalidFlags(t *testing.T) {
	for _, args := range [][]string{
		{"-agents", "1,x"}, {"-agents", "0"}, {"-members", "2"}, {"-hold", "0"}, {"-sets", "1"},
		{"-traffic", "-1s"}, {"-traffic", "1s", "-real", "1"},
	} {
		require.ErrorContains(t, command(t.Context(), args, io.Discard, io.Discard), args[0])
	}
}

func TestChanged(t *testing.T) {
	require.Equal(t, 2, changed(map[string]string{"same": "1", "other": "1", "gone": "1"}, map[string]string{"same": "1", "other": "2"}))
}

func TestTableShowsMediansAndTheWorstFaults(t *testing.T) {
	m := meter{plan: &plan{progress: log.New(io.Discard, "", 0)}, table: new(table)}
	m.table.addColumn("fleet")
	for _, bytes := range []byteCount{2e6, 900e3, 10e6} {
		m.report("memory", "%s", bytes)
	}
	for _, failed := range []int{0, 40, 0} {
		m.reportWorst("failed requests", "%d of %d", failed, 100)
	}
	require.Contains(t, m.table.String(), "| memory | 2.0 MB |")
	require.Contains(t, m.table.String(), "| failed requests | 40 of 100 |")
}
