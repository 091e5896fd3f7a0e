package unitset

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVerdictsOutlastTheHistoryLimitWithinABound(t *testing.T) {
	var s status
	for number := range int64(30) {
		s.History = append(s.History, revision{Number: number + 1, Result: []string{resultComplete, resultWorse}[number%2]})
	}
	pruneHistory(&s, new(int32(1)), 1)

	var kept []int64
	for _, r := range s.History {
		kept = append(kept, r.Number)
	}
	require.Equal(t, []int64{1, 10, 12, 14, 16, 18, 20, 22, 24, 26, 28, 29, 30}, kept)
}
