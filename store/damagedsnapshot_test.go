package store

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store/internal/snapshots"
)

// snapshotted makes a directory with two snapshots and entries after them, and says where the snapshots are, the older
// first. With trailing entries the log goes back to before the older one.
func snapshotted(t *testing.T, keys Keyring, trailing bool) (dir string, files []string, keysHeld int64) {
	t.Helper()
	dir = t.TempDir()
	cfg := Config{Dir: dir, Keys: keys}
	if !trailing {
		cfg.Name, cfg.Peers = "", nil
	}
	s, err := Open(t.Context(), cfg)
	require.NoError(t, err)
	put := func(n int) {
		for range n {
			_, err := s.Put(t.Context(), PutRequest{Key: fmt.Append(nil, keysHeld), Value: bytes.Repeat([]byte("v"), 1000)})
			require.NoError(t, err)
			keysHeld++
		}
	}
	between := 20
	if !trailing {
		between = trailingEntries + 5
	}
	for range 2 {
		put(between)
		_, err := s.SaveSnapshot()
		require.NoError(t, err)
	}
	put(5)
	require.NoError(t, s.Close())
	files, err = filepath.Glob(filepath.Join(dir, "snapshots", "*.snap"))
	require.NoError(t, err)
	slices.Sort(files)
	require.Len(t, files, 2)
	return dir, files, keysHeld
}

func flip(t *testing.T, path string, at func(size int) int) {
	t.Helper()
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	content[at(len(content))] ^= 0x10
	require.NoError(t, os.WriteFile(path, content, 0o600))
}

func first(int) int       { return 0 }
func middle(size int) int { return size / 2 }
func last(size int) int   { return size - 1 }

// TestDamagedSnapshot has the newest snapshot damaged, or both: the store has everything or says what is wrong.
func TestDamagedSnapshot(t *testing.T) {
	testenv.Long(t)
	for _, keys := range []Keyring{nil, StaticKeys{testKey("k")}} {
		for name, at := range map[string]func(int) int{"magic": first, "content": middle, "end": last} {
			t.Run(fmt.Sprint(name, keys != nil), func(t *testing.T) {
				dir, files, held := snapshotted(t, keys, true)
				flip(t, files[1], at)
				for range 2 { // and once more from what the first one left
					s, err := Open(t.Context(), Config{Dir: dir, Keys: keys})
					require.NoError(t, err, "the older one will do, since the log goes on after it")
					require.Equal(t, held, s.current.Load().keys)
					_, err = s.Put(t.Context(), PutRequest{Key: []byte("more")})
					require.NoError(t, err)
					require.NoError(t, s.Close())
					held = s.current.Load().keys
				}
				s, err := Open(t.Context(), Config{Dir: dir, Keys: keys})
				require.NoError(t, err)
				_, err = s.SaveSnapshot()
				require.NoError(t, err)
				require.NoError(t, s.Close())
				require.NoFileExists(t, files[1], "a new one has taken its place")

				dir, files, _ = snapshotted(t, keys, true)
				flip(t, files[0], at)
				flip(t, files[1], at)
				refused(t, Config{Dir: dir, Keys: keys}, ErrCorrupt, files[1])

				if name != "content" {
					return
				}
				dir, files, _ = snapshotted(t, keys, false)
				flip(t, files[1], at)
				refused(t, Config{Dir: dir, Keys: keys}, ErrCorrupt, files[1])
				require.NoError(t, os.Remove(files[1]))
				refused(t, Config{Dir: dir, Keys: keys}, ErrCorrupt, dir)
				require.NoError(t, os.Remove(files[0]))
				refused(t, Config{Dir: dir, Keys: keys}, ErrCorrupt, dir)
			})
		}
	}
}

func refused(t *testing.T, cfg Config, kind error, names string) {
	t.Helper()
	_, err := Open(t.Context(), cfg)
	require.ErrorIs(t, err, kind)
	require.ErrorContains(t, err, names)
}

// TestSnapshotBeyondTheLog damages a snapshot that has what the log never had: nothing older will do.
func TestSnapshotBeyondTheLog(t *testing.T) {
	dir := t.TempDir()
	var backup bytes.Buffer
	source := newState()
	source.cluster = 5
	require.NoError(t, source.snapshot().encode(&backup))
	s, err := Open(t.Context(), Config{Dir: dir})
	require.NoError(t, err)
	_, err = s.SaveSnapshot()
	require.NoError(t, err)
	require.NoError(t, s.durable().restore(bytes.NewReader(backup.Bytes())), "a snapshot that is one further than the log")
	require.NoError(t, s.Close())
	files, err := filepath.Glob(filepath.Join(dir, "snapshots", "*.snap"))
	require.NoError(t, err)
	require.Len(t, files, 2)
	flip(t, slices.Max(files), middle)
	refused(t, Config{Dir: dir}, ErrCorrupt, slices.Max(files))
}

// TestSnapshotOfANewerRelease is not damage: nothing older takes its place.
func TestSnapshotOfANewerRelease(t *testing.T) {
	dir, files, _ := snapshotted(t, nil, true)
	o, err := openOffline(t.Context(), dir, FileOptions{})
	require.NoError(t, err)
	require.NoError(t, o.Close())
	s, err := snapshots.Open(dir, o.Home, o.Seal, zap.NewNop())
	require.NoError(t, err)
	meta, newest, err := s.Open(filepath.Base(files[1]))
	require.NoError(t, err)
	content, err := io.ReadAll(newest)
	require.NoError(t, err)
	require.NoError(t, newest.Close())
	content[len(snapshotMagic)] = 99
	newer, err := s.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	require.NoError(t, err)
	_, err = newer.Write(content)
	require.NoError(t, err)
	require.NoError(t, newer.Close())
	refused(t, Config{Dir: dir}, ErrVersion, "99")
}
