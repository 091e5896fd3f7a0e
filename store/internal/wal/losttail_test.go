package wal_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/internal/wal"
	facade "github.com/keelson-dev/keelson/store/wal"
)

// TestLostTail takes away the end of a store's log, more than one write of it: whether the file is cut or has zeros
// there, the store does not open, and Verify says that it is damaged. If the store was not closed, a cut is noticed.
func TestLostTail(t *testing.T) {
	const puts = 40
	dir := t.TempDir()
	cfg := store.Config{Dir: dir, OpenLog: facade.Config{SegmentBytes: 64 << 10}.Open}
	s, err := store.Open(t.Context(), cfg)
	require.NoError(t, err)
	for i := range puts {
		_, err := s.Put(t.Context(), store.PutRequest{Key: fmt.Appendf(nil, "%d", i), Value: make([]byte, 100)})
		require.NoError(t, err)
	}
	path := filepath.Join(dir, "wal", wal.SegmentName(1))
	running, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, s.Close())
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoFileExists(t, filepath.Join(dir, "wal", wal.SegmentName(2)))
	ends := wal.FrameEnds(t, whole)
	require.Greater(t, len(ends), puts)

	damaged := func(content []byte) {
		t.Helper()
		require.NoError(t, os.WriteFile(path, content, 0o600))
		_, err := store.Open(t.Context(), cfg)
		require.ErrorIs(t, err, store.ErrCorrupt)
		require.ErrorContains(t, err, wal.SegmentName(1))
		report, err := store.Verify(t.Context(), dir, store.FileOptions{OpenLog: cfg.OpenLog})
		require.NoError(t, err)
		require.ErrorIs(t, report.Err(), store.ErrCorrupt)
	}
	for _, lost := range []int{1, 2, 3, puts / 2, len(ends) - 1} {
		at := ends[len(ends)-1-lost]
		damaged(whole[:at])
		damaged(append(append([]byte(nil), whole[:at]...), make([]byte, len(whole)-at)...))
		damaged(append([]byte(nil), running[:at]...))
	}
	damaged(whole[:len(whole)-8])
	require.NoError(t, os.WriteFile(path, whole, 0o600))
	s, err = store.Open(t.Context(), cfg)
	require.NoError(t, err)
	res, err := s.Range(t.Context(), store.RangeRequest{Key: []byte{0}, End: []byte{0}, CountOnly: true})
	require.NoError(t, err)
	require.EqualValues(t, puts, res.Count)
	require.NoError(t, s.Close())
}

// TestCutTailIsLogged flips a bit in the last frame of a log that was not closed, which looks like a write that a crash interrupted.
func TestCutTailIsLogged(t *testing.T) {
	dir := t.TempDir()
	s, err := store.Open(t.Context(), store.Config{Dir: dir, MinFreeBytes: -1})
	require.NoError(t, err)
	_, err = s.Put(t.Context(), store.PutRequest{Key: []byte("k"), Value: make([]byte, 100)})
	require.NoError(t, err)
	running := filepath.Join(t.TempDir(), "running")
	require.NoError(t, os.CopyFS(running, os.DirFS(dir)))
	require.NoError(t, s.Close())

	for name, offset := range map[string]int{"nothing": -1, "checksum": 0, "number": 8, "salt": 16, "content": 100} {
		crashed := filepath.Join(t.TempDir(), "crashed")
		require.NoError(t, os.CopyFS(crashed, os.DirFS(running)))
		path := filepath.Join(crashed, "wal", wal.SegmentName(1))
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		want := 0
		if ends := wal.FrameEnds(t, content); offset >= 0 {
			content[ends[len(ends)-2]+offset] ^= 1
			want = 1
		}
		require.NoError(t, os.WriteFile(path, content, 0o600))
		core, logs := observer.New(zap.WarnLevel)
		for range 2 { // the second start has nothing to report
			s, err := store.Open(t.Context(), store.Config{Dir: crashed, Logger: zap.New(core), MinFreeBytes: -1})
			require.NoError(t, err, name)
			require.NoError(t, s.Close())
			require.Equal(t, want, logs.FilterMessageSnippet(wal.SegmentName(1)).Len(), name)
		}
	}
}
