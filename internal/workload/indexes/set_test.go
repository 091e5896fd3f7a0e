package indexes_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/workload/indexes"
)

func TestText(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "3,1,2": "1-3", "0-1": "0,1", "0-5,2-3,7": "0-5,7", "8-99,x,-1,5-4,1-": "8,9", "0-9223372036854775807": "0-9",
	} {
		require.Equal(t, want, indexes.Parse(text, 10).String(), text)
	}
}

// FuzzSet compares a set with a slice of flags.
func FuzzSet(f *testing.F) {
	f.Add("0,2-4,9-60", []byte{1, 7, 7, 49})
	f.Add("5-7,1-6,x", []byte{})
	f.Fuzz(func(t *testing.T, text string, more []byte) {
		const limit = 50
		var model [limit]bool
		for first, last := range indexes.Ranges(text, limit) {
			for i := first; i <= last; i++ {
				model[i] = true
			}
		}
		var added, missing []int
		for _, b := range more {
			model[b%limit], added = true, append(added, int(b%limit))
		}
		set := indexes.Parse(text, limit).Union(indexes.Of(added...))
		for i, has := range model {
			require.Equal(t, has, set.Has(i), i)
			require.Equal(t, i-len(missing), set.Count(0, i-1), i)
			require.Equal(t, set.Len(), set.Count(0, i)+set.Count(i+1, limit), i)
			if !has {
				missing = append(missing, i)
			}
		}
		require.Equal(t, missing, slices.Collect(set.Missing(limit)))
		require.Equal(t, limit-len(missing), set.Len())
		require.Equal(t, missing, slices.Collect(indexes.Parse(set.String(), limit).Missing(limit)))
	})
}
