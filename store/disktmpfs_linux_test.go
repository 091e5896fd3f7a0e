package store_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/keelson-dev/keelson/store"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// unmount fails if a file stays open. It retries because Close does not wait for a check of the free space, which could hang.
func unmount(t *testing.T, dir string) {
	require.Eventually(t, func() bool { return unix.Unmount(dir, 0) == nil }, time.Minute, 10*time.Millisecond, "%s is still in use", dir)
}

// TestDiskReallyFull fills a small disk: the store stops with a typed error, has lost nothing, and goes on when there
// is room.
func TestDiskReallyFull(t *testing.T) {
	for name, open := range map[string]func(string) (store.LogStore, error){"bolt": store.OpenBoltLog, "default": nil} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=24m"); err != nil {
				t.Skipf("a small disk can't be mounted: %v", err)
			}
			t.Cleanup(func() { unmount(t, dir) })
			home := dir + "/store"
			cfg := store.Config{Dir: home, OpenLog: open, MinFreeBytes: -1, SnapshotEntries: 20}
			s := openDir(t, cfg)
			acked := 0
			var err error
			for ; acked < 1000; acked++ {
				if _, err = s.Put(t.Context(), store.PutRequest{Key: fmt.Append(nil, acked), Value: make([]byte, 100_000)}); err != nil {
					break
				}
			}
			require.Error(t, err, "the disk was to be full")
			require.Greater(t, acked, 10)
			_, err = s.Put(t.Context(), store.PutRequest{Key: []byte("k")})
			require.ErrorIs(t, err, store.ErrFailed)
			require.ErrorIs(t, err, store.ErrDiskFull)
			_ = s.Close()
			// Opened while it is full still, it says so, or serves what there is.
			if s, err := store.Open(t.Context(), cfg); err != nil {
				require.ErrorIs(t, err, store.ErrDiskFull)
			} else {
				_ = s.Close()
			}

			require.NoError(t, unix.Mount("tmpfs", dir, "tmpfs", unix.MS_REMOUNT, "size=400m"))
			s = openDir(t, cfg)
			defer func() { require.NoError(t, s.Close()) }()
			for i := range acked {
				_, found, err := s.Get(t.Context(), fmt.Append(nil, i))
				require.NoError(t, err)
				require.True(t, found, "write %d of %d was acknowledged", i, acked)
			}
			_, err = s.Put(t.Context(), store.PutRequest{Key: []byte("k")})
			require.NoError(t, err)
		})
	}
}

// TestDiskFilledByAnotherProgram leaves no block free, before each of several starts.
func TestDiskFilledByAnotherProgram(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=96m"); err != nil {
		t.Skipf("a small disk can't be mounted: %v", err)
	}
	t.Cleanup(func() { unmount(t, dir) })
	ctx, cfg := t.Context(), store.Config{Dir: dir + "/store"}
	s := openDir(t, cfg)
	for i := range 3 {
		_, err := s.Put(ctx, store.PutRequest{Key: fmt.Append(nil, i)})
		require.NoError(t, err)
	}
	update := store.Txn{UseReserve: true, Then: []store.Op{{Put: &store.PutRequest{Key: []byte("lease"), Value: make([]byte, 4<<10)}}}}
	for i := range 3 {
		require.NoError(t, s.Close())
		require.ErrorIs(t, os.WriteFile(fmt.Sprint(dir, "/filler", i), make([]byte, 96<<20), 0o600), unix.ENOSPC)
		s = openDir(t, cfg)
		require.Equal(t, []store.Alarm{{MemberID: store.MemberID(""), Kind: store.AlarmDisk}}, status(t, s).Alarms)
		_, err := s.Put(ctx, store.PutRequest{Key: []byte("k")})
		require.ErrorIs(t, err, store.ErrQuota)
		accepted := 0
		for err = nil; err == nil; accepted++ {
			_, err = s.Txn(ctx, update)
		}
		require.ErrorContains(t, err, "reserve is used up")
		require.Greater(t, accepted, 40)
		res, err := s.Delete(ctx, store.DeleteRequest{Key: fmt.Append(nil, i)})
		require.NoError(t, err)
		require.EqualValues(t, 1, res.Deleted)
	}
	require.NoError(t, s.Close())
}
