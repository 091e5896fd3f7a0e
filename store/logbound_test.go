package store_test

import (
	"io/fs"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

// taken returns the total size of the files below a directory.
func taken(t *testing.T, dir string) (size int64) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil { // it may be gone by now
				size += info.Size()
			}
		}
		return nil
	}))
	return size
}

// TestLogBound repeatedly writes large values: few entries that would take much space.
func TestLogBound(t *testing.T) {
	testenv.Long(t)
	for name, open := range map[string]func(string) (store.LogStore, error){"default": nil, "bolt": store.OpenBoltLog} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := openDir(t, store.Config{Dir: t.TempDir(), OpenLog: open, SnapshotBytes: 4 << 20, Retention: -1})
				defer func() { require.NoError(t, s.Close()) }()
				most := int64(0)
				for i := range 30 {
					_, err := s.Put(t.Context(), store.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)})
					require.NoError(t, err)
					if i%6 == 5 {
						time.Sleep(time.Second)
						synctest.Wait()
						st := status(t, s)
						most = max(most, st.FileBytes-st.FreeBytes)
					}
				}
				require.Less(t, most, int64(20<<20))
			})
		})
	}
}

// TestShortRunsShortenTheLog covers a process that exits long before Raft checks its log.
func TestShortRunsShortenTheLog(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		dir, size := t.TempDir(), int64(0)
		for range 12 {
			s := openDir(t, store.Config{Dir: dir, SnapshotEntries: 50, Retention: time.Nanosecond, RetainRevisions: 10})
			for range 60 {
				_, err := s.Put(t.Context(), store.PutRequest{Key: []byte("k"), Value: make([]byte, 100<<10)})
				require.NoError(t, err)
				synctest.Wait() // a snapshot has the same entries each time the test runs
			}
			st := status(t, s)
			size = st.FileBytes - st.FreeBytes
			require.Less(t, size, int64(48<<20), "a file of the log goes as a whole, which may be a run later")
			require.NoError(t, s.Close())
		}
		require.Less(t, size, int64(32<<20), "of 72 MB in all")
	})
}

// TestEveryStartTakesAnOverdueSnapshot restarts often, because Open can return before Raft has noted what it has applied.
func TestEveryStartTakesAnOverdueSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var before []string
		for start := range 100 {
			s := openDir(t, store.Config{Dir: dir, SnapshotEntries: 1})
			synctest.Wait()
			require.NoError(t, s.Close())
			now, err := filepath.Glob(filepath.Join(dir, "*", "*.snap"))
			require.NoError(t, err)
			require.NotEqual(t, before, now, "start %d took no snapshot", start)
			before = now
		}
	})
}

// TestLogGivesRoom fills a small disk up to the reserve. Deleting keys frees space, although most of their data was in the log.
func TestLogGivesRoom(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		const disk = 96 << 20
		s, err := store.Open(ctx, store.WithFreeBytes(store.Config{Dir: dir, Retention: -1}, func() int64 { return disk - taken(t, dir) }))
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		for range 2 {
			acked := 0
			for refused := 0; refused < 100; { // for longer than it takes to free space
				time.Sleep(100 * time.Millisecond)
				_, err := s.Put(ctx, store.PutRequest{Key: []byte{byte(acked)}, Value: make([]byte, 256<<10)})
				if err == nil {
					acked, refused = acked+1, 0
					continue
				}
				require.ErrorIs(t, err, store.ErrDiskFull)
				refused++
			}
			require.Greater(t, acked, 40)
			gone, err := s.Delete(ctx, store.DeleteRequest{Key: []byte{0}, End: []byte{255}})
			require.NoError(t, err)
			require.NoError(t, s.Compact(ctx, gone.Revision))
			time.Sleep(30 * time.Second)
			require.Empty(t, status(t, s).Alarms)
		}
	})
}
