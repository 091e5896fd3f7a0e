package snapshots

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/store/internal/fault"
	"github.com/keelson-dev/keelson/store/internal/seal"
)

// oneKey is a keyring of one key, or none if that has no name.
type oneKey seal.Key

func (k oneKey) Current(context.Context) (seal.Key, error)     { return seal.Key(k), nil }
func (k oneKey) Key(context.Context, string) (seal.Key, error) { return seal.Key(k), nil }
func (k oneKey) Wrong(id string) error                         { return errors.New(id) }

// writeSnapshot creates a snapshot with this content.
func writeSnapshot(t *testing.T, s *Files, index uint64, content string) string {
	t.Helper()
	sink, err := s.Create(1, index, 2, raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "b"}}}, 1, nil)
	require.NoError(t, err)
	_, err = io.WriteString(sink, content)
	require.NoError(t, err)
	require.NoError(t, sink.Close())
	return sink.ID()
}

func readSnapshot(t *testing.T, s *Files, id string) string {
	t.Helper()
	meta, r, err := s.Open(id)
	require.NoError(t, err)
	content, err := io.ReadAll(r)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	require.NoError(t, r.Close(), "as Raft does")
	require.EqualValues(t, len(content), meta.Size)
	require.Equal(t, id, meta.ID)
	return string(content)
}

func TestSnapshotFiles(t *testing.T) {
	for name, key := range map[string]oneKey{"plain": {}, "encrypted": {ID: "k", Secret: make([]byte, 32)}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			seal, err := seal.New(t.Context(), key, 1)
			require.NoError(t, err)
			s, err := Open(dir, 1, seal, zap.NewNop())
			require.NoError(t, err)
			list, err := s.List()
			require.NoError(t, err)
			require.Empty(t, list)
			first := writeSnapshot(t, s, 10, "first")
			second := writeSnapshot(t, s, 10, "second") // two in a row, of the same index
			third := writeSnapshot(t, s, 300, "third")
			list, err = s.List()
			require.NoError(t, err)
			require.Len(t, list, 2, "the first is gone")
			require.Equal(t, []string{third, second}, []string{list[0].ID, list[1].ID})
			require.Equal(t, raft.SnapshotMeta{
				Version: 1, ID: third, Index: 300, Term: 2, ConfigurationIndex: 1, Size: 5,
				Configuration: raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "b"}}},
			}, *list[0])
			_, _, err = s.Open(first)
			require.ErrorIs(t, err, os.ErrNotExist)
			require.Equal(t, "third", readSnapshot(t, s, third))

			// An incomplete snapshot does not count, and is removed. One in progress does not block others.
			half, err := s.Create(1, 400, 2, raft.Configuration{}, 1, nil)
			require.NoError(t, err)
			_, err = io.WriteString(half, "half")
			require.NoError(t, err)
			cancelled, err := s.Create(1, 500, 2, raft.Configuration{}, 1, nil)
			require.NoError(t, err)
			require.NoError(t, cancelled.Cancel())
			require.NoError(t, cancelled.Cancel())
			temps, err := filepath.Glob(filepath.Join(dir, dirName, "*"+tempSuffix))
			require.NoError(t, err)
			require.Len(t, temps, 1)
			again, err := Open(dir, 1, seal, zap.NewNop())
			require.NoError(t, err)
			temps, err = filepath.Glob(filepath.Join(dir, dirName, "*"+tempSuffix))
			require.NoError(t, err)
			require.Empty(t, temps)
			require.Error(t, half.Close(), "its file is gone")
			fourth := writeSnapshot(t, again, 300, "fourth")
			list, err = again.List()
			require.NoError(t, err)
			require.Equal(t, []string{fourth, third}, []string{list[0].ID, list[1].ID})

			// A file under another snapshot's name, or from another directory, is corrupt.
			stranger, err := Open(dir, 2, seal, zap.NewNop())
			require.NoError(t, err)
			_, err = stranger.List()
			require.ErrorIs(t, err, fault.ErrCorrupt)
			require.NoError(t, os.Rename(filepath.Join(s.dir, fourth), filepath.Join(s.dir, fileName{2, 301, 9}.String())))
			list, err = again.List()
			require.NoError(t, err)
			require.Len(t, list, 1)
			require.ErrorIs(t, again.Started(), fault.ErrCorrupt)
			require.NoError(t, os.Mkdir(filepath.Join(s.dir, "2-300-1789"), 0o700))
			_, err = again.List()
			require.ErrorIs(t, err, fault.ErrVersion, "as Raft's own snapshots look")
		})
	}
}

func FuzzSnapshotAbout(f *testing.F) {
	about := header{1, raft.SnapshotMeta{Version: 1, Term: 2, Index: 3, Configuration: raft.Configuration{
		Servers: []raft.Server{{ID: "a", Address: "b"}},
	}}}
	f.Add(about.encode())
	f.Fuzz(func(t *testing.T, p []byte) {
		about, err := decodeHeader(p)
		if err != nil {
			return
		}
		again, err := decodeHeader(about.encode())
		require.NoError(t, err)
		require.Equal(t, about, again)
	})
}

func TestSnapshotThatCouldNotBeOpenedIsListedAgain(t *testing.T) {
	dir := t.TempDir()
	seal, err := seal.New(t.Context(), oneKey{}, 1)
	require.NoError(t, err)
	s, err := Open(dir, 1, seal, zap.NewNop())
	require.NoError(t, err)
	writeSnapshot(t, s, 10, "older")
	newest := writeSnapshot(t, s, 20, "newest")
	path, aside := filepath.Join(s.dir, newest), filepath.Join(dir, "aside")
	require.NoError(t, os.Rename(path, aside))
	require.NoError(t, os.Symlink(path, path)) // fails to open for any user, as all files do without free descriptors
	_, err = s.List()
	require.ErrorContains(t, err, newest, "the older one must not pass for the newest")

	require.NoError(t, os.Rename(aside, path))
	list, err := s.List()
	require.NoError(t, err)
	require.Len(t, list, 2)
	require.Equal(t, newest, list[0].ID)
}
