package controlplane

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/backup"
)

// BackupStorage is where backups are kept: a flat set of named files. [BackupDir] is a directory, and the module
// github.com/keelson-dev/keelson/s3backup is a bucket. Package backuptest tests an implementation.
//
// Its methods are called concurrently, and must return when their context is canceled.
type BackupStorage = interface {
	// Put stores content, whose size is not known in advance. The file appears, or replaces one of that name, only once it is complete
	// and durable. If content returns any error other than io.EOF, Put fails and changes nothing.
	Put(ctx context.Context, name string, content io.Reader) error

	// Open returns a file's content, or an error that matches fs.ErrNotExist. ctx also covers the reads.
	Open(ctx context.Context, name string) (io.ReadCloser, error)

	// List returns the size in bytes of each file, by name.
	List(ctx context.Context) (sizes map[string]int64, err error)

	// Delete removes a file. It is not an error if the file does not exist.
	Delete(ctx context.Context, name string) error
}

// BackupDir returns the storage in a directory. The first backup creates the directory, with mode 0700.
func BackupDir(path string) BackupStorage { return backup.Dir(path) }

// StoredBackup describes a backup in a [BackupStorage].
type StoredBackup struct {
	Name    string    `json:"name"`    // for BackupStorage.Open
	Time    time.Time `json:"time"`    // when it was begun, in whole seconds
	Cluster string    `json:"cluster"` // the ID of the cluster that took it; a restore or recovery creates a new ID
	Bytes   int64     `json:"bytes"`
}

// ListBackups returns the backups of all clusters in a storage, the oldest first. It skips files with other names.
func ListBackups(ctx context.Context, storage BackupStorage) ([]StoredBackup, error) {
	all, err := backup.List(ctx, storage)
	if err != nil {
		return nil, fmt.Errorf("keelson: %w", err)
	}
	stored := make([]StoredBackup, len(all))
	for i, b := range all {
		stored[i] = StoredBackup(b)
	}
	return stored, nil
}

// SaveBackup takes a backup now, into the Dir or Storage of Config.Backups and with its Passphrase. The backup then counts as a
// scheduled one: the next is due Every after it, and it is deleted when Keep newer ones exist.
func (c *ControlPlane) SaveBackup(ctx context.Context) (StoredBackup, error) {
	b, err := coreOf(c).SaveBackup(ctx)
	return StoredBackup(b), coreOf(c).Wording().Error(err)
}
