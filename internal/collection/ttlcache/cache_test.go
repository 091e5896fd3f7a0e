package ttlcache_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
)

func TestCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := ttlcache.New[int](2)
		for i := range byte(3) {
			m.Put(ttlcache.Key{i}, int(i), time.Now().Add(time.Second))
		}
		known := 0
		for i := range byte(3) {
			if v, ok := m.Get(ttlcache.Key{i}); ok {
				require.Equal(t, int(i), v)
				known++
			}
		}
		require.Equal(t, 2, known)
		_, newest := m.Get(ttlcache.Key{2})
		require.True(t, newest)
		m.Put(ttlcache.Key{2}, 7, time.Now().Add(time.Minute))
		time.Sleep(time.Second)
		for i := range byte(2) {
			_, ok := m.Get(ttlcache.Key{i})
			require.False(t, ok, "its time is over")
		}
		v, _ := m.Get(ttlcache.Key{2})
		require.Equal(t, 7, v)
	})
}
