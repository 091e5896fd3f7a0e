package mask

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAChangingSourceIsBounded(t *testing.T) {
	for padding, versions := range map[int]int{0: maxReplaced + 50, maxReplacedBytes / 10: 50} {
		version := func(i int) string { return fmt.Sprintf("password-%06d", i) }
		var m Masker
		m.Add("permanent")
		m.Update("other", "run", []string{"elsewhere"})
		for i := range versions {
			m.Update("login", "run", []string{version(i) + "\n" + strings.Repeat("x", padding), "unchanged"})
			if i == 1 {
				require.Equal(t, "***\n", string(m.Feed([]byte(version(1)+"\n")))+string(m.Flush()))
			}
		}
		for _, kept := range []string{"permanent", "elsewhere", "unchanged", version(0), version(versions - 5), version(versions - 1)} {
			require.Equal(t, "***", m.Replace(kept))
		}
		require.Equal(t, version(1), m.Replace(version(1)))

		m.Update("login", "", []string{"for Prepare"})
		require.Equal(t, "***", m.Replace(version(0)), "the run still has it")
		m.Update("login", "next", []string{"for the next run"})
		require.Equal(t, version(0), m.Replace(version(0)))
	}
}
