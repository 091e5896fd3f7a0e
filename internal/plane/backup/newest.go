package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/store"
)

// ErrNoBackup is returned by RestoreNewest for a storage without backups.
var ErrNoBackup = errors.New("there is no backup")

// HoldsCluster reports whether a data directory has a store, or has had one.
func HoldsCluster(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, InitializedFile))
	entries, _ := os.ReadDir(filepath.Join(dir, StoreDir))
	return err == nil || len(entries) > 0
}

// RestoreNewest fills a data directory from the newest backup in a storage. It never falls back to an older one: only the operator can
// accept that loss. The directory must not hold a cluster. All other backups must be of that cluster, or of one that it was restored from.
func RestoreNewest(ctx context.Context, storage Storage, dir string, keys store.Keyring, o Options) (Stored, Info, error) {
	all, err := List(ctx, storage)
	if err != nil {
		return Stored{}, Info{}, err
	}
	b, err := newest(all, time.Now())
	if err != nil {
		return Stored{}, Info{}, err
	}
	if err := discardInterrupted(ctx, dir); err != nil {
		return Stored{}, Info{}, err
	}
	var info Info
	err = download(ctx, storage, b.Name, func(ctx context.Context, r io.Reader) (err error) {
		info, err = restore(ctx, r, dir, keys, o, func(s *store.Store, _ string) error {
			lineage, err := extendLineage(ctx, s, b.Cluster)
			if err != nil {
				return err
			}
			return requireLineage(all, lineage)
		})
		return err
	})
	if err != nil {
		return Stored{}, Info{}, err
	}
	return b, info, nil
}

// newest chooses the backup to restore from the result of List.
//
// Each restore creates a cluster with a new ID, so the backups of one control plane are runs of IDs that follow each other. If the last run
// is interrupted by another ID, two clusters use the storage at once, and the newest backup may be another cluster's.
func newest(all []Stored, now time.Time) (Stored, error) {
	if len(all) == 0 {
		return Stored{}, ErrNoBackup
	}
	last := all[len(all)-1]
	if last.Time.After(now.Add(clockSkew)) {
		return Stored{}, fmt.Errorf("%s is dated after the current time, %s: correct the clock, or restore a backup by its name",
			last.Name, now.UTC().Format(time.RFC3339))
	}
	first := all[slices.IndexFunc(all, func(b Stored) bool { return b.Cluster == last.Cluster })]
	for _, b := range slices.Backward(all) {
		if b.Cluster != last.Cluster && !b.Time.Before(first.Time) {
			return Stored{}, fmt.Errorf("%s and %s are from clusters that ran at the same time: %s", b.Name, last.Name, separateAdvice)
		}
	}
	return last, nil
}

// discardInterrupted removes the files left by a crash during a restore, so that the restore can be repeated without an operator.
func discardInterrupted(ctx context.Context, dir string) error {
	staging := filepath.Join(dir, RestoringDir)
	if _, err := os.Lstat(staging); err != nil {
		return nil
	}
	if _, err := store.Verify(ctx, filepath.Join(staging, StoreDir), store.FileOptions{}); errors.Is(err, store.ErrLocked) {
		return fmt.Errorf("another process is restoring into %s: %w", dir, err)
	}
	if err := files.RemoveAll(filepath.Join(dir, KeysFile)); err != nil { // first, since only the staging directory marks it as left over
		return err
	}
	return files.RemoveAll(staging)
}
