package main

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReportHasTheMedianOfTheRoundsRatios(t *testing.T) {
	round := func(one time.Duration) result {
		return result{one: one, all: time.Minute, agentCPU: time.Millisecond, runtimeCPU: time.Millisecond, memory: 1e8}
	}
	ours := []result{round(time.Second), round(2 * time.Second), round(3 * time.Second)}
	theirs := []result{round(7 * time.Second), round(2 * time.Second), round(9 * time.Second)}
	require.Regexp(t, `\| 1 pod ready \| 2(\.0+)? s \| 7(\.0+)? s \| 3(\.0+)?\D`, report(100, ours, theirs))
}

func TestBadArguments(t *testing.T) {
	run := func(args ...string) error { return command(t.Context(), args, io.Discard, io.Discard) }
	require.ErrorContains(t, run("-pods", "111"), "from 1 to 110")
	require.ErrorContains(t, run(), "bench/kubelet/run")
}
