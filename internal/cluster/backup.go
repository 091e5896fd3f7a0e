package cluster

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
)

// BackupSchedule has the fields of controlplane.BackupSchedule.
type BackupSchedule struct {
	Dir        string
	Every      time.Duration
	Keep       int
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

func (c *Core) Backup(ctx context.Context, w io.Writer, options backup.Options) error {
	if err := c.Ready(ctx); err != nil {
		return err
	}
	if err := c.backup(ctx, w, options); err != nil {
		return fmt.Errorf("keelson: backup: %w", err)
	}
	return nil
}

func (c *Core) backup(ctx context.Context, w io.Writer, options backup.Options) error {
	if cr := c.Credentials; cr != nil {
		if err := cr.Persist(ctx); err != nil {
			return fmt.Errorf("store the CA: %w", err)
		}
	} else if _, err := os.Stat(filepath.Join(c.Dir, "pki", "ca.crt")); err == nil && c.Dir != "" {
		if _, stored, err := c.Store.Get(ctx, []byte("/keelson/authority/ca.crt")); err != nil || !stored {
			return errors.Join(errors.New("an earlier release kept the CA outside the store, so the backup would lack it: set Listen"), err)
		}
	}
	return backup.Write(ctx, c.Store, w, options)
}

// runBackups takes the scheduled backups. A failure is reported by Health, and retried.
func (c *Core) runBackups(ctx context.Context) error {
	last := prometheus.NewGauge(prometheus.GaugeOpts{Name: "keelson_backup_last_timestamp_seconds", Help: "Time of the newest scheduled backup, or 0 if there is none."})
	if m := c.Metrics; m != nil {
		if err := m.Register(last); err != nil {
			return err
		}
		defer m.Unregister(last)
	}
	status, err := c.Store.Status(ctx)
	if err != nil {
		return endedBy(ctx, err)
	}
	cfg := c.cfg.Backups
	backup.Schedule{
		Dir: cfg.Dir, Every: cmp.Or(cfg.Every, 12*time.Hour), Keep: cmp.Or(cfg.Keep, 5), Cluster: status.ClusterID,
		Write: func(ctx context.Context, w io.Writer) error {
			return c.backup(ctx, w, backup.Options{Passphrase: cfg.Passphrase})
		},
		Report: func(newest time.Time, written string, err error) {
			c.Failures.Report("scheduled backup", err)
			last.Set(float64(max(newest.Unix(), 0)))
			if written != "" {
				c.log.Info("wrote a backup", zap.String("file", written))
			}
		},
	}.Run(ctx)
	return nil
}
