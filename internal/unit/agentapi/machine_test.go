package agentapi

import (
	"testing"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
)

func TestOnlyAnEarlierProcessThatWritesLaterOutranks(t *testing.T) {
	lease := &coordinationv1.Lease{}
	first := SetWriter(lease, 0)
	backup := lease.DeepCopy()
	second := SetWriter(lease, 0)
	require.False(t, WriterOf(lease).Outranks(first))
	require.False(t, WriterOf(lease).Outranks(second))
	require.False(t, WriterOf(backup).Outranks(second), "after a restore")
	require.False(t, WriterOf(&coordinationv1.Lease{}).Outranks(second))

	SetWriter(lease, first)
	require.True(t, WriterOf(lease).Outranks(second))
	require.False(t, WriterOf(lease).Outranks(first))
}
