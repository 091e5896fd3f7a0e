package dircache_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWhatAFillLeavesIsSealedAndRemovable(t *testing.T) {
	onDisk(t, func(t *testing.T, d *disk) {
		outside := filepath.Join(t.TempDir(), "outside")
		require.NoError(t, os.WriteFile(outside, nil, 0o600))
		awkward := func(_ context.Context, dir string) error {
			at := func(name string) string { return filepath.Join(dir, name) }
			return errors.Join(
				os.Mkdir(at("\xff"), 0o700), os.WriteFile(at("\xff/closed"), nil, 0), os.Chmod(at("\xff"), 0),
				os.WriteFile(at("tool"), nil, 0o700), os.Chmod(at("tool"), 0o700|fs.ModeSetuid),
				os.Symlink(outside, at("link")), os.Symlink(filepath.Dir(outside), at("up")), syscall.Mkfifo(at("pipe"), 0o600),
				os.Chmod(dir, 0o500),
			)
		}
		l := d.NewLease()
		dir, err := l.Get(t.Context(), "ns", "key", awkward)
		require.NoError(t, err)
		for name, want := range map[string]fs.FileMode{
			"..": fs.ModeDir | 0o700, ".": fs.ModeDir | 0o755, "\xff": fs.ModeDir | 0o755,
			"\xff/closed": 0o444, "tool": 0o555, "link": 0o600,
		} {
			info, err := os.Stat(filepath.Join(dir, name))
			require.NoError(t, err)
			require.Equal(t, want, info.Mode()&^fs.ModeSetgid, name)
		}

		_, err = l.Get(t.Context(), "ns", "fails", func(ctx context.Context, dir string) error {
			return errors.Join(awkward(ctx, dir), fs.ErrInvalid)
		})
		require.ErrorIs(t, err, fs.ErrInvalid)
		_, err = l.Get(t.Context(), "ns", "replaced", func(_ context.Context, dir string) error {
			return errors.Join(os.Remove(dir), os.Symlink(filepath.Dir(outside), dir))
		})
		require.ErrorContains(t, err, "no longer a directory")

		l.Release()
		d.Evict(func() bool { return true })
		left, err := os.ReadDir(d.root)
		require.NoError(t, err)
		require.Empty(t, left)
		require.FileExists(t, outside)
	})
}
