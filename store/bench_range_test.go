package store_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// BenchmarkLast reads the last key of a range, and the one that was created last, as a lock does.
func BenchmarkLast(b *testing.B) {
	for _, keys := range []int{1000, 30_000} {
		s := openBench(b, store.Config{})
		fill(b, s, benchNames(keys))
		for name, by := range map[string]store.SortTarget{"key": store.SortByKey, "create": store.SortByCreate} {
			b.Run(fmt.Sprintf("%s/%d", name, keys), func(b *testing.B) {
				req := store.RangeRequest{Key: []byte{0}, End: []byte{0}, SortBy: by, SortDescend: true, Limit: 1}
				for b.Loop() {
					if res, err := s.Range(b.Context(), req); err != nil || len(res.KVs) != 1 {
						b.Fatal(res, err)
					}
				}
			})
		}
	}
}

// BenchmarkResume resumes a watch of a key that has changed once, among many writes to other keys.
func BenchmarkResume(b *testing.B) {
	for _, behind := range []int{1800, 18_000} {
		b.Run(fmt.Sprint(behind), func(b *testing.B) {
			s := openBench(b, store.Config{})
			names := benchNames(behind)
			for _, name := range names {
				_, err := s.Put(b.Context(), store.PutRequest{Key: name})
				require.NoError(b, err)
			}
			for b.Loop() {
				w, err := s.Watch(b.Context(), store.WatchRequest{Key: names[behind-1], Revision: 2})
				require.NoError(b, err)
				batch, err := w.Next(b.Context())
				require.NoError(b, err)
				require.Len(b, batch.Events, 1)
				require.NoError(b, w.Close())
			}
		})
	}
}
