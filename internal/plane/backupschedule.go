package plane

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/plane/diagnosis"
)

// finalBackupTimeout and drainTime together fit into the 30 seconds that Kubernetes gives a pod to stop.
const finalBackupTimeout = 20 * time.Second

// scheduledBackups is the state of Config.Backups.
type scheduledBackups struct {
	schedule *backup.Schedule // set with the store; nil without a storage
	newest   atomic.Int64     // the Unix time of this cluster's newest backup

	status atomic.Pointer[adminapi.Backups] // as of the last inspection of the storage; nil without one
}

// openBackups is called after the store is opened. It fails if the data directory is older than the backups of RestoreIfEmpty.
func (c *Core) openBackups(ctx context.Context) error {
	cfg := c.cfg.Backups
	if cfg.storage() == nil {
		return nil
	}
	c.backups.schedule = &backup.Schedule{
		Store: c.Store, Storage: cfg.storage(), Every: cmp.Or(cfg.Every, 12*time.Hour), Keep: cmp.Or(cfg.Keep, 5),
		Passphrase: cfg.Passphrase, Restores: cfg.RestoreIfEmpty, Responsible: c.takesBackups, Report: c.reportBackups,
		PerMember: cfg.Dir != "", AccessChanged: c.accessChanged,
		Write: func(ctx context.Context, w io.Writer) error {
			return c.backup(ctx, w, backup.Options{Passphrase: cfg.Passphrase})
		},
		Saved: func(b backup.Stored) {
			c.log.Info("wrote a backup", zap.String("file", filepath.Join(cfg.Dir, b.Name)))
		},
	}
	c.backups.status.Store(statusOf(c.backups.schedule, backup.State{}))
	if !cfg.RestoreIfEmpty {
		return nil
	}
	c.Defer(func() error { // after the API has stopped, so the backup has every acknowledged write
		c.saveFinalBackup(context.WithoutCancel(ctx))
		return nil
	})
	if cfg.IgnoreNewerBackups {
		return nil
	}
	switch b, err := c.backups.schedule.Successor(ctx); {
	case err != nil:
		c.log.Warn("cannot tell whether the backups are newer than the data directory", zap.Error(err))
	case b.Name != "":
		return fmt.Errorf("%s has old data: its cluster was restored elsewhere, and has since stored %s: start with a new data "+
			"directory to restore the newest backup, or set Backups.IgnoreNewerBackups (--ignore-newer-backups) for one start to "+
			"serve the old data", c.Dir, b.Name)
	}
	return nil
}

// saveFinalBackup does not fail the stop: the data directory is intact.
func (c *Core) saveFinalBackup(ctx context.Context) {
	if c.checkStarted(ctx) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, finalBackupTimeout)
	defer cancel()
	if err := c.backups.schedule.SaveFinal(ctx, c.cfg.Backups.IgnoreNewerBackups); err != nil {
		c.log.Error("cannot take a last backup: the writes since the previous one are only in the data directory",
			zap.Stringer("timeLimit", finalBackupTimeout), zap.Error(err))
	}
}

// backupSchedule waits until the control plane is ready.
func (c *Core) backupSchedule(ctx context.Context) (*backup.Schedule, error) {
	if c.cfg.Backups.storage() == nil {
		return nil, ErrNoBackupStorage
	}
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	return c.backups.schedule, nil
}

// runBackups takes the scheduled backups. A failure is reported by Health, and retried.
func (c *Core) runBackups(ctx context.Context) error {
	last := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "keelson_backup_last_timestamp_seconds", Help: "Time of the newest scheduled backup, or 0 if there is none.",
	}, func() float64 { return float64(c.backups.newest.Load()) })
	if m := c.Metrics; m != nil {
		if err := m.Register(last); err != nil {
			return err
		}
		defer m.Unregister(last)
	}
	schedule, err := c.backupSchedule(ctx)
	if err != nil {
		return endedBy(ctx, err)
	}
	schedule.Run(ctx)
	return nil
}

// takesBackups reports whether this member takes the scheduled backups. A Dir may be on each member's own machine. A Storage is shared, so
// one upload is enough.
func (c *Core) takesBackups() bool {
	status, err := c.Store.Status(context.Background()) // from memory
	return c.cfg.Backups.Dir != "" || (err == nil && status.Leader)
}

func (c *Core) accessChanged() int64 {
	if c.Credentials == nil {
		return 0
	}
	return c.Credentials.AccessChanged()
}

// reportBackups passes the state of the storage to the metric, and to the Health of every member.
func (c *Core) reportBackups(ctx context.Context, state backup.State) {
	c.backups.status.Store(statusOf(c.backups.schedule, state))
	c.Failures.Report(adminapi.BackupProblem, state.Failure)
	if listed := state.Lineage != nil; listed {
		c.backups.newest.Store(max(state.Newest.Time.Unix(), 0))
		c.Failures.Report(adminapi.RetentionProblem, state.Retention)
		c.Failures.Report(adminapi.RestoreProblem, state.Restore)
	}
	problems := map[string]string{}
	for _, component := range diagnosis.BackupComponents {
		if err := c.Failures.Of(component); err != nil {
			problems[component] = err.Error()
		}
	}
	if err := backup.PublishProblems(ctx, c.Store, problems); err != nil { // Health reports a store without quorum or disk space
		c.log.Debug("cannot tell the other members about the backups", zap.Error(err))
	}
}

// listPatience is how long a status request waits for the backup storage.
const listPatience = 5 * time.Second

// backupStatus returns nil without scheduled backups.
func (c *Core) backupStatus(ctx context.Context) *adminapi.Backups {
	schedule, err := c.backupSchedule(ctx)
	if err != nil {
		return nil
	}
	inspecting, cancel := context.WithTimeout(ctx, listPatience)
	defer cancel()
	state, err := schedule.Inspect(inspecting) // this also updates Health
	if err != nil {
		state = backup.State{Failure: err}
	}
	status := statusOf(schedule, state)
	if ctx.Err() == nil {
		c.backups.status.Store(status)
	}
	return status
}

func statusOf(schedule *backup.Schedule, state backup.State) *adminapi.Backups {
	status := &adminapi.Backups{}
	status.Every.Duration = schedule.Every
	if listed := state.Lineage != nil; listed {
		status.Last, status.Newest, status.Cluster = state.Newest.Time, state.Newest.Name, state.Lineage[len(state.Lineage)-1]
	} else if state.Failure != nil {
		status.Error = state.Failure.Error()
	}
	return status
}
