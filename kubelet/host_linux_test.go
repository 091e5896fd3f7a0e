package kubelet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Clients of the summary API dereference these without a check.
func TestNodeStatsHaveEveryMemoryFigure(t *testing.T) {
	k := &Kubelet{machineUsage: machineUsage, diskOf: statDisk, config: Config{Root: t.TempDir()}}
	m := k.nodeUsage(t.Context()).Memory
	require.Positive(t, *m.RSSBytes)
	require.Greater(t, *m.UsageBytes, *m.RSSBytes)
	require.Positive(t, *m.WorkingSetBytes)
}
