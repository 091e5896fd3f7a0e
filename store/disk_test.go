package store_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

func TestFullMemoryDiskRefusesPuts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net, disk := newSimnet(), &store.MemoryDisk{}
		s, err := store.Open(t.Context(), store.Config{
			Name: "a", Peers: []store.Peer{{Name: "a", Addr: "a"}}, Listener: net.listen("a"), Dial: net.dial("a"), MemoryDisk: disk,
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		put := func(full bool) error {
			disk.SetFull(full)
			time.Sleep(2 * time.Second)
			_, err := s.Put(t.Context(), store.PutRequest{Key: []byte("k")})
			return err
		}
		require.NoError(t, put(false))
		require.ErrorIs(t, put(true), store.ErrDiskFull)
		require.NoError(t, put(false))
	})
}
