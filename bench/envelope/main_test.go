package main

import (
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func TestMain(m *testing.M) { measure.TestMain(m, main) }

// TestTinyRun takes every step once, and asserts no cost.
func TestTinyRun(t *testing.T) {
	var out strings.Builder
	require.NoError(t, command(t.Context(), strings.Fields("-nodes 3 -pods 70 -hold 1s"), &out, t.Output()))
	require.Regexp(t, `(?s)(\(objective: \d+ s\) \| [0-9.]*[1-9].*){5}`, out.String())
}

func TestInvalidFlags(t *testing.T) {
	for _, args := range [][]string{{"-churn", "0"}, {"-pods", "110", "-nodes", "1"}} {
		require.ErrorContains(t, command(t.Context(), args, io.Discard, io.Discard), args[0])
	}
}

func TestRatiosAreOfTheSameRound(t *testing.T) {
	rounds := func(values ...float64) (all [][]figure) {
		for _, value := range values {
			all = append(all, []figure{{"cost", value, func(v float64) string { return strconv.Itoa(int(v)) }}})
		}
		return all
	}
	require.Contains(t, table(make([]string, 4), rounds(1, 2, 4), rounds(3, 20, 12)), "| cost | 2 | 12 | "+measure.Times(3)+" |")
}
