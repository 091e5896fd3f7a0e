package plane

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/plane/backup"
)

// BackupSchedule has the fields of controlplane.BackupSchedule.
type BackupSchedule struct {
	Dir            string
	Every          time.Duration
	Keep           int
	Passphrase     string
	Storage        backup.Storage
	RestoreIfEmpty bool
	FirstStart     bool

	IgnoreNewerBackups bool
	Unencrypted        bool
}

// ErrNoBackupStorage is returned by the methods that need Config.Backups.
var ErrNoBackupStorage = errors.New("keelson: this control plane has no storage for backups: set Dir or Storage in Config.Backups")

// storage returns the backup storage, or nil if there is no schedule.
func (s BackupSchedule) storage() backup.Storage {
	if s.Dir != "" {
		return backup.Dir(s.Dir)
	}
	return s.Storage
}

func (c *Config) checkBackups() error {
	s := c.Backups
	_, isDir := s.storage().(backup.Dir)
	isRemote := s.storage() != nil && !isDir
	switch {
	case s.storage() == nil && s != BackupSchedule{}:
		return errors.New("keelson: Backups: Dir is empty: want the directory for the backups, or a Storage")
	case s.Dir != "" && s.Storage != nil:
		return fmt.Errorf("keelson: Backups: Storage and Dir (%q) are both set: set only one of them", s.Dir)
	case s.Every < 0 || s.Every%time.Second != 0:
		return fmt.Errorf("keelson: Backups: Every is %s: want whole seconds, or 0 for 12 hours", s.Every)
	case s.Keep < 0:
		return fmt.Errorf("keelson: Backups: Keep is %d: want how many backups to keep, or 0 for 5", s.Keep)
	case s.FirstStart && !s.RestoreIfEmpty:
		return errors.New("keelson: Backups: FirstStart has no effect without RestoreIfEmpty")
	case s.IgnoreNewerBackups && !s.RestoreIfEmpty:
		return errors.New("keelson: Backups: IgnoreNewerBackups has no effect without RestoreIfEmpty")
	case s.RestoreIfEmpty && c.DataDir == "":
		return errors.New("keelson: Backups: RestoreIfEmpty needs a DataDir to restore into")
	case s.RestoreIfEmpty && (c.Member != nil || c.Join.isSet()):
		return errors.New("keelson: Backups: RestoreIfEmpty is for a single control plane, but Join or Member is set: " +
			"a member that has lost its data gets it from the others, and would otherwise start a second cluster")
	case isRemote && s.Passphrase == "" && !s.Unencrypted:
		return errors.New("keelson: Backups: Storage needs a Passphrase, because a backup holds every Secret and the key of the CA: " +
			"set one, or set Unencrypted")
	case s.Unencrypted && s.Passphrase != "" && !s.RestoreIfEmpty:
		return errors.New("keelson: Backups: Passphrase and Unencrypted are both set: set only one of them")
	}
	return nil
}

// restoreIfEmpty fills a DataDir that holds no cluster from the newest backup, if Config.Backups asks for that.
func (c *Core) restoreIfEmpty(ctx context.Context) error {
	s := c.cfg.Backups
	if !s.RestoreIfEmpty || backup.HoldsCluster(c.Dir) {
		return nil
	}
	c.log.Info("the data directory is empty: looking for the newest backup")
	logged := time.Now()
	progress := func(bytes int64) {
		if time.Since(logged) >= 10*time.Second {
			logged = time.Now()
			c.log.Info("restoring the newest backup", zap.Int64("bytesRead", bytes))
		}
	}
	b, info, err := backup.RestoreNewest(ctx, s.storage(), c.Dir, c.cfg.Keys, backup.Options{Passphrase: s.Passphrase, Progress: progress})
	if errors.Is(err, backup.ErrUnencrypted) && s.Unencrypted {
		b, info, err = backup.RestoreNewest(ctx, s.storage(), c.Dir, c.cfg.Keys, backup.Options{Progress: progress})
	}
	switch {
	case errors.Is(err, backup.ErrUnencrypted):
		return fmt.Errorf("restore the newest backup into %s: %w: if you trust it, set Backups.Unencrypted (--backup-unencrypted) "+
			"for one start", c.Dir, backup.ErrUnencrypted)
	case errors.Is(err, backup.ErrNoBackup) && s.FirstStart:
		c.log.Info("there is no backup: starting a new cluster")
	case errors.Is(err, backup.ErrNoBackup):
		return fmt.Errorf("%s is empty, and there is no backup to restore: check where Backups points, or set Backups.FirstStart "+
			"(--first-start) for one start to create a new cluster", c.Dir)
	case err != nil:
		return fmt.Errorf("restore the newest backup into %s: %w", c.Dir, err)
	default:
		c.log.Warn("restored the newest backup: later writes are lost",
			zap.String("name", b.Name), zap.Time("taken", info.Time), zap.Int64("revision", info.Revision))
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

// SaveBackup takes a backup into the storage of Config.Backups.
func (c *Core) SaveBackup(ctx context.Context) (backup.Stored, error) {
	schedule, err := c.backupSchedule(ctx)
	if err != nil {
		return backup.Stored{}, err
	}
	b, err := schedule.Save(ctx)
	if err != nil {
		return backup.Stored{}, fmt.Errorf("keelson: backup: %w", err)
	}
	return b, nil
}
