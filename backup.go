package keelson

import (
	"context"
	"io"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/cluster/backup"
	"github.com/keelson-dev/keelson/store"
)

// The types of backups are those of package controlplane.
type (
	BackupOptions  = controlplane.BackupOptions
	BackupInfo     = controlplane.BackupInfo
	BackupSchedule = controlplane.BackupSchedule
	BackupStorage  = controlplane.BackupStorage
	StoredBackup   = controlplane.StoredBackup
)

// Backup writes a consistent backup of the running cluster; see [controlplane.ControlPlane.Backup].
func (c *Cluster) Backup(ctx context.Context, w io.Writer, options BackupOptions) error {
	return c.core.Backup(ctx, w, backup.Options(options))
}

// SaveBackup takes a backup now, into the storage of Config.Backups; see [controlplane.ControlPlane.SaveBackup].
func (c *Cluster) SaveBackup(ctx context.Context) (StoredBackup, error) {
	b, err := c.core.SaveBackup(ctx)
	return StoredBackup(b), err
}

// VerifyBackup reads a whole backup and writes nothing; see [controlplane.VerifyBackup].
func VerifyBackup(ctx context.Context, r io.Reader, options BackupOptions) (BackupInfo, error) {
	return controlplane.VerifyBackup(ctx, r, options)
}

// Restore fills a new DataDir from a backup; see [controlplane.Restore].
func Restore(ctx context.Context, r io.Reader, dataDir string, keys store.Keyring, options BackupOptions) (BackupInfo, error) {
	return controlplane.Restore(ctx, r, dataDir, keys, options)
}

// Recover makes a new cluster from the DataDir of a surviving member, or from a copy of a DataDir; see [controlplane.Recover].
func Recover(ctx context.Context, dataDir string, keys store.Keyring) (BackupInfo, error) {
	return controlplane.Recover(ctx, dataDir, keys)
}
