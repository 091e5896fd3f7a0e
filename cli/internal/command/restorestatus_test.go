package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStatusSaysWhatARestoreHoldsBack(t *testing.T) {
	s := &report{}
	s.diagnoseRestore()
	require.Empty(t, s.Problems)
	s.HeldRuns, s.HeldStarts = []string{"task default/db-1 on a (\x1b)"}, []string{"task default/db-1 (it waits for db-0)"}
	s.diagnoseRestore()
	require.Len(t, s.Problems, 2)
	require.Contains(t, s.Problems[0].Message, "db-1 on a")
	require.NotContains(t, s.Problems[0].Message, "\x1b")
	require.Contains(t, s.Problems[1].Message, "it waits for db-0")
}
