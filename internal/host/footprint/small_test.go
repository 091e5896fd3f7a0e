package footprint

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRescannedSkipsOnlySmallDocuments(t *testing.T) {
	var types Types
	small := []byte(`{"metadata":{"name":"a","labels":{"app":"shop"}},"spec":{"args":["-v","-x"],"replicas":3,"image":"shop:1.2"}}`)
	estimate := types.Rescanned(small, nil)
	require.Zero(t, estimate.Depth, "it was scanned")
	require.InEpsilon(t, types.Stored(small, nil).Cost(), estimate.Cost(), 0.75)

	for _, large := range []string{
		strings.Repeat("[", 1001) + strings.Repeat("]", 1001),
		"[" + strings.Repeat("0,", 400) + "0]",
		`["` + strings.Repeat("x", 9000) + `"]`,
	} {
		require.Equal(t, types.Stored([]byte(large), nil), types.Rescanned([]byte(large), nil))
	}
}
