package files_test

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/files"
)

func TestReplace(t *testing.T) {
	dir, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, dir.Close()) }()
	for _, text := range []string{"the first one", "second"} {
		require.NoError(t, files.Replace(dir, "f", []byte(text), 0o600))
		got, err := dir.ReadFile("f")
		require.NoError(t, err)
		require.Equal(t, text, string(got))
	}
	require.NoError(t, dir.Mkdir("d", 0o700))
	require.Error(t, files.Replace(dir, "d", nil, 0o600))
	require.Error(t, files.Replace(dir, "../f", nil, 0o600))
	require.Equal(t, []string{"d", "f"}, names(t, dir.Name()), "a failed write leaves nothing behind")
	require.NoError(t, files.Replace(dir, "d/"+strings.Repeat("n", 255), nil, 0o600))
}

func TestReplaceSetsTheMode(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no permission bits")
	}
	path := filepath.Join(t.TempDir(), "f")
	for _, mode := range []os.FileMode{0o666, 0o400, 0o600} {
		require.NoError(t, files.ReplacePath(path, nil, mode))
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.Equal(t, mode, info.Mode())
	}
}

func TestConcurrentWritersLeaveWholeFiles(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not replace a file that is being read")
	}
	path := filepath.Join(t.TempDir(), "f")
	var writers sync.WaitGroup
	for n := 1; n <= 8; n++ {
		writers.Go(func() {
			for range 10 {
				assert.NoError(t, files.ReplacePath(path, bytes.Repeat([]byte{byte(n)}, n*1000), 0o600))
				got, err := os.ReadFile(path)
				if assert.NoError(t, err) && assert.NotEmpty(t, got) {
					assert.Equal(t, bytes.Repeat(got[:1], int(got[0])*1000), got)
				}
			}
		})
	}
	writers.Wait()
	require.Equal(t, []string{"f"}, names(t, filepath.Dir(path)))
}

func TestReplaceRemovesOnlyAbandonedTemporaryFiles(t *testing.T) {
	dir := t.TempDir()
	for name, age := range map[string]time.Duration{".f.AAAAAAAAAAAA.new": 2 * time.Hour, ".f.BBBBBBBBBBBB.new": 0, ".f.mine.new": 2 * time.Hour} {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		require.NoError(t, os.Chtimes(path, time.Time{}, time.Now().Add(-age)))
	}
	require.NoError(t, files.ReplacePath(filepath.Join(dir, "f"), nil, 0o600))
	require.Equal(t, []string{".f.BBBBBBBBBBBB.new", ".f.mine.new", "f"}, names(t, dir))
}

func TestMkdirAll(t *testing.T) {
	dir, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, dir.Close()) }()
	for range 2 {
		require.NoError(t, files.MkdirAll(filepath.Join(dir.Name(), "a", "b"), 0o700))
		require.NoError(t, files.MkdirAllIn(dir, "a/b/c/d", 0o700))
	}
	require.NoError(t, files.Replace(dir, "a/b/c/d/f", nil, 0o600))
	require.Error(t, files.MkdirAllIn(dir, "a/b/c/d/f", 0o700))
	require.Error(t, files.MkdirAllIn(dir, "../outside", 0o700))
}

func names(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	var out []string
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

func TestCreatePathKeepsAnExistingFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	require.NoError(t, files.CreatePath(path, []byte("first"), 0o600))
	require.ErrorIs(t, files.CreatePath(path, []byte("second"), 0o600), os.ErrExist)
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "first", string(got))
	entries, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	require.Len(t, entries, 1)
}
