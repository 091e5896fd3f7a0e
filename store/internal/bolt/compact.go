package bolt

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/store/internal/fault"
	"github.com/keelson-dev/keelson/store/internal/filesystem"
)

// compactSuffix is appended to the bolt file's name for the file that Compact writes.
const compactSuffix = ".compact.tmp"

// compactBatch is how many bytes Compact copies in one transaction.
const compactBatch = 1 << 20

// Compact rewrites the bolt file of dir at its minimum size, and returns the sizes before and after.
func Compact(ctx context.Context, dir string) (before, after int64, err error) {
	path := filepath.Join(dir, File)
	fresh := path + compactSuffix
	if _, err := os.Stat(path); err != nil {
		return 0, 0, err
	}
	from, err := lock(path)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	if err := files.Remove(fresh); err != nil && !errors.Is(err, os.ErrNotExist) {
		return 0, 0, err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(fresh)
		}
	}()
	if before, err = fileSize(path); err != nil {
		return 0, 0, err
	}
	if err := ctx.Err(); err != nil {
		return 0, 0, err
	}
	if err := copyFile(from, fresh); err != nil {
		return 0, 0, err
	}
	if after, err = fileSize(fresh); err != nil {
		return 0, 0, err
	}
	if runtime.GOOS == "windows" { // where an open file cannot be replaced
		if err := from.Close(); err != nil {
			return 0, 0, err
		}
	}
	if err := files.Rename(fresh, path); err != nil {
		return 0, 0, err
	}
	return before, after, filesystem.SyncDir(dir)
}

func fileSize(path string) (int64, error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// lock checks a bolt file and opens it exclusively.
func lock(path string) (db *bbolt.DB, err error) {
	if err := checkFile(path); err != nil {
		return nil, err
	}
	err = fault.Guard(func() (err error) {
		db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType})
		return err
	})
	if errors.Is(err, bbolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%w: %s is locked", fault.ErrLocked, path)
	}
	return db, err
}

// copyFile copies the contents of a bolt file to a new one, and verifies the copy.
func copyFile(from *bbolt.DB, path string) error {
	to, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, NoSync: true, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType})
	if err != nil {
		return err
	}
	err = fault.Guard(func() error { return bbolt.Compact(to, from, compactBatch) })
	if err == nil {
		err = to.Sync()
	}
	if err = errors.Join(err, to.Close()); err != nil {
		return err
	}
	if err := checkFile(path); err != nil {
		return err
	}
	want, err := keyCounts(from)
	if err != nil {
		return err
	}
	copied, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, ReadOnly: true})
	if err != nil {
		return err
	}
	got, err := keyCounts(copied)
	if err = errors.Join(err, copied.Close()); err != nil {
		return err
	}
	if !maps.Equal(want, got) {
		return fmt.Errorf("%w: of the keys %v the copy has %v", fault.ErrCorrupt, want, got)
	}
	return nil
}

// keyCounts returns the number of keys in each bucket.
func keyCounts(db *bbolt.DB) (map[string]int, error) {
	counts := map[string]int{}
	err := fault.Guard(func() error {
		return db.View(func(tx *bbolt.Tx) error {
			return tx.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
				counts[string(name)] = bucket.Stats().KeyN
				return nil
			})
		})
	})
	return counts, err
}
