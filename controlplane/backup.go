package controlplane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/cluster/backup"
	"github.com/keelson-dev/keelson/store"
)

// BackupOptions adjust how a backup is written or read. The zero value works.
type BackupOptions struct {
	// Passphrase encrypts the backup; use a long, random one. Empty means no encryption, although a backup holds every Secret
	// and the key of the CA.
	Passphrase string

	// Progress is called with the number of bytes written or read so far, after each MiB and at the end. Nil means no reports.
	Progress func(bytes int64)
}

// BackupInfo describes a backup.
type BackupInfo struct {
	Time      time.Time // when it was taken; zero for a bare snapshot of the store
	Revision  int64     // the last write that it holds
	Keys      int64     // the number of stored keys, which is about that of objects
	Encrypted bool
}

// BackupSchedule describes regular backups. The zero value means none.
type BackupSchedule struct {
	// Dir receives the files, named keelson-TIME-CLUSTER.backup. Put it on another disk than DataDir. Members may share it.
	Dir string

	// Every is the time between backups, in whole seconds, also across restarts. Zero means 12 hours.
	Every time.Duration

	// Keep is how many backups are kept. Zero means 5. Those from before a restore, or of another cluster, are never deleted.
	Keep int

	// Passphrase encrypts the backups; see BackupOptions.
	Passphrase string
}

func (s BackupSchedule) check() error {
	switch {
	case s.Dir == "" && s != BackupSchedule{}:
		return errors.New("keelson: Backups: Dir is empty: want the directory for the backups")
	case s.Every < 0 || s.Every%time.Second != 0:
		return fmt.Errorf("keelson: Backups: Every is %s: want whole seconds, or 0 for 12 hours", s.Every)
	case s.Keep < 0:
		return fmt.Errorf("keelson: Backups: Keep is %d: want how many backups to keep, or 0 for 5", s.Keep)
	}
	return nil
}

// Backup writes a consistent backup with every write that was acknowledged before the call. It holds all that [Restore] needs on a new
// machine, but no volume data. The control plane keeps serving meanwhile. A member needs quorum.
func (c *ControlPlane) Backup(ctx context.Context, w io.Writer, options BackupOptions) error {
	if err := c.Ready(ctx); err != nil {
		return err
	}
	if err := c.backup(ctx, w, options); err != nil {
		return fmt.Errorf("keelson: backup: %w", err)
	}
	return nil
}

func (c *ControlPlane) backup(ctx context.Context, w io.Writer, options BackupOptions) error {
	if cr := c.plane.Credentials; cr != nil {
		if err := cr.Persist(ctx); err != nil {
			return fmt.Errorf("store the CA: %w", err)
		}
	} else if _, err := os.Stat(filepath.Join(c.plane.Dir, "pki", "ca.crt")); err == nil && c.plane.Dir != "" {
		if _, stored, err := c.plane.Store.Get(ctx, []byte("/keelson/authority/ca.crt")); err != nil || !stored {
			return errors.Join(errors.New("an earlier release kept the CA outside the store, so the backup would lack it: set Listen"), err)
		}
	}
	return backup.Write(ctx, c.plane.Store, w, backup.Options(options))
}

// VerifyBackup reads a whole backup, as a restore would, and writes nothing. It needs as much memory as the cluster's store.
func VerifyBackup(ctx context.Context, r io.Reader, options BackupOptions) (BackupInfo, error) {
	info, err := backup.Verify(ctx, r, backup.Options(options))
	if err != nil {
		return BackupInfo{}, fmt.Errorf("keelson: verify: %w", err)
	}
	return BackupInfo(info), nil
}

// Restore fills dataDir from a backup. Stop all control planes of the old cluster first, and afterwards start one with this DataDir.
// Its kubeconfigs, tokens, nodes and agents keep working. keys is its Config.Keys, usually nil, and need not be the old cluster's.
//
// dataDir must be missing or empty, except for the directory nodes. After an error, such as a truncated backup or a wrong passphrase,
// it is as it was. A bare snapshot from store.Store.Snapshot is accepted too.
func Restore(ctx context.Context, r io.Reader, dataDir string, keys store.Keyring, options BackupOptions) (BackupInfo, error) {
	info, err := backup.Restore(ctx, r, dataDir, keys, backup.Options(options))
	if err != nil {
		return BackupInfo{}, fmt.Errorf("keelson: restore: %w", err)
	}
	return BackupInfo(info), nil
}

// runBackups takes the scheduled backups. A failure is reported by Health, and retried.
func (c *ControlPlane) runBackups(ctx context.Context) error {
	last := prometheus.NewGauge(prometheus.GaugeOpts{Name: "keelson_backup_last_timestamp_seconds", Help: "Time of the newest scheduled backup, or 0 if there is none."})
	if m := c.plane.Metrics; m != nil {
		if err := m.Register(last); err != nil {
			return err
		}
		defer m.Unregister(last)
	}
	status, err := c.plane.Store.Status(ctx)
	if err != nil {
		return endedBy(ctx, err)
	}
	cfg := c.cfg.Backups
	backup.Schedule{
		Dir: cfg.Dir, Every: cmp.Or(cfg.Every, 12*time.Hour), Keep: cmp.Or(cfg.Keep, 5), Cluster: status.ClusterID,
		Write: func(ctx context.Context, w io.Writer) error {
			return c.backup(ctx, w, BackupOptions{Passphrase: cfg.Passphrase})
		},
		Report: func(newest time.Time, written string, err error) {
			c.plane.Failures.Report("scheduled backup", err)
			last.Set(float64(max(newest.Unix(), 0)))
			if written != "" {
				c.log.Info("wrote a backup", zap.String("file", written))
			}
		},
	}.Run(ctx)
	return nil
}
