package manual_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/store"
)

// backup saves a running cluster, whose DataDir is dataDir, to the new directory to.
func backup(ctx context.Context, cluster *keelson.Cluster, dataDir, to string) error {
	s, err := cluster.Store(ctx)
	if err != nil {
		return err
	}
	if err := copyFiles(dataDir, to); err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(to, "snapshot"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(s.Snapshot(ctx, f), f.Sync(), f.Close())
}

// restore creates the new directory dataDir from a backup.
func restore(ctx context.Context, from, dataDir string) error {
	f, err := os.Open(filepath.Join(from, "snapshot"))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := copyFiles(from, dataDir); err != nil {
		return err
	}
	s, err := store.Open(ctx, store.Config{
		Dir:     filepath.Join(dataDir, "store"),
		Keys:    store.KeyFile(filepath.Join(dataDir, "keys")), // or your Config.Keys
		Restore: f,
	})
	if err != nil {
		return err
	}
	return s.Close()
}

// copyFiles creates the directory to, with the files that a snapshot does not contain.
func copyFiles(from, to string) error {
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	for _, name := range []string{"keys", "network"} {
		data, err := os.ReadFile(filepath.Join(from, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(to, name), data, 0o600)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // not every cluster has both
			return err
		}
	}
	return nil
}
