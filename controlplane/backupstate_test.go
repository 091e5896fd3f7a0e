package controlplane_test

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// nextLook is long enough for a control plane to check its backup storage again.
const nextLook = 65 * time.Second

func onDisposableDisk(t *testing.T, storage controlplane.BackupStorage) controlplane.Config {
	backups := controlplane.BackupSchedule{Storage: storage, Unencrypted: true, Keep: 2, RestoreIfEmpty: true, FirstStart: true}
	return controlplane.Config{DataDir: t.TempDir(), Backups: backups}
}

// addSecret runs a control plane that must have a number of Secrets, and creates one after its scheduled backup.
func addSecret(t *testing.T, cfg controlplane.Config, existing int) {
	t.Helper()
	during(t, cfg, func(cp *controlplane.ControlPlane) {
		page, err := client.For(cp.Client(), kind.Secret).List(t.Context())
		require.NoError(t, err)
		require.Len(t, page.Items, existing)
		time.Sleep(5 * time.Second)
		putSecret(t, cp, strings.Repeat("s", existing+1), nil)
	})
}

func TestOldDiskDoesNotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newFaultyStorage(t)
		a, b, c := onDisposableDisk(t, storage), onDisposableDisk(t, storage), onDisposableDisk(t, storage)
		for i, cfg := range []controlplane.Config{a, b, c} {
			addSecret(t, cfg, i)
		}
		stored := storedBackups(t, storage)
		require.NoError(t, storage.Put(t.Context(), stored[len(stored)-1].Name, strings.NewReader("an older backup has to tell")))
		stored = storedBackups(t, storage)
		for _, cfg := range []controlplane.Config{a, b} {
			cp, err := controlplane.New(cfg)
			require.NoError(t, err)
			require.ErrorContains(t, cp.Run(t.Context()), "set Backups.IgnoreNewerBackups for one start")
		}

		storage.down.Store(true)
		during(t, a, func(cp *controlplane.ControlPlane) {
			storage.down.Store(false)
			time.Sleep(nextLook)
			require.ErrorContains(t, cp.Health(), "serves old data")
		})
		require.Equal(t, stored, storedBackups(t, storage), "a stop must not make old data the newest backup")

		a.Backups.IgnoreNewerBackups = true
		addSecret(t, a, 1)
		a.Backups.IgnoreNewerBackups = false
		addSecret(t, a, 2)
	})
}

func TestLastBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newFaultyStorage(t)
		cfg := onDisposableDisk(t, storage)
		addSecret(t, cfg, 0)
		scheduled := storedBackups(t, storage)[0]
		for i := 1; i < 4; i++ {
			addSecret(t, cfg, i)
			require.Len(t, storedBackups(t, storage), 2)
			require.Contains(t, storedBackups(t, storage), scheduled, "restarts push out no scheduled backup")
		}
		cfg = onDisposableDisk(t, storage)
		addSecret(t, cfg, 4)
		stored := storedBackups(t, storage)
		require.Len(t, stored, 3, "a scheduled one of each cluster, and one last backup")

		var stopping time.Time
		during(t, cfg, func(*controlplane.ControlPlane) {
			time.Sleep(time.Second)
			storage.stalled.Store(true)
			stopping = time.Now()
		})
		require.Equal(t, 20*time.Second, time.Since(stopping))
		require.Equal(t, stored, storedBackups(t, storage), "a failed one replaces none")

		storage.stalled.Store(false)
		addSecret(t, cfg, 5)
		require.NotContains(t, storedBackups(t, storage), stored[2])
	})
}

// unreliableStorage can truncate uploads without an error, and stall downloads.
type unreliableStorage struct {
	controlplane.BackupStorage
	truncates, stalls atomic.Bool
}

func (s *unreliableStorage) Put(ctx context.Context, name string, content io.Reader) error {
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	if s.truncates.Load() {
		data = data[:len(data)/2]
	}
	return s.BackupStorage.Put(ctx, name, strings.NewReader(string(data)))
}

func (s *unreliableStorage) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if s.stalls.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.BackupStorage.Open(ctx, name)
}

func TestCorruptUploadsReplaceNoBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := &unreliableStorage{BackupStorage: controlplane.BackupDir(t.TempDir())}
		cfg := onDisposableDisk(t, storage)
		cfg.Backups.Keep, cfg.Backups.Every = 1, time.Minute
		addSecret(t, cfg, 0)
		good := storedBackups(t, storage)
		storage.truncates.Store(true)
		during(t, cfg, func(*controlplane.ControlPlane) { time.Sleep(3 * nextLook) })
		require.Subset(t, storedBackups(t, storage), good)

		storage.truncates.Store(false)
		during(t, cfg, func(*controlplane.ControlPlane) { time.Sleep(nextLook) })
		require.Len(t, storedBackups(t, storage), 2)
	})
}

func TestLastBackupDoesNotWaitForAStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := &unreliableStorage{BackupStorage: controlplane.BackupDir(t.TempDir())}
		during(t, onDisposableDisk(t, storage), func(*controlplane.ControlPlane) {
			time.Sleep(5 * time.Second)
			addSecret(t, controlplane.Config{Backups: controlplane.BackupSchedule{Storage: storage, Unencrypted: true}}, 0)
			storage.stalls.Store(true)
		})
		require.Len(t, storedBackups(t, storage), 3)
	})
}

func TestHealthPredictsTheNextRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, storage := t.Context(), newFaultyStorage(t)
		cfg := onDisposableDisk(t, storage)
		addSecret(t, cfg, 0)
		addSecret(t, controlplane.Config{Backups: controlplane.BackupSchedule{Storage: storage, Unencrypted: true}}, 0)
		stranger := storedBackups(t, storage)[2]
		during(t, cfg, func(cp *controlplane.ControlPlane) { // an unrelated cluster does not prevent the start
			time.Sleep(nextLook)
			require.ErrorContains(t, cp.Health(), stranger.Name+", is of another cluster")
			saved, err := cp.SaveBackup(ctx)
			require.NoError(t, err)
			require.ErrorContains(t, cp.Health(), "an empty data directory would fail")
			require.NoError(t, storage.Delete(ctx, stranger.Name))
			time.Sleep(nextLook)
			require.NoError(t, cp.Health())

			require.NoError(t, storage.Put(ctx, saved.Name, strings.NewReader("rubbish")))
			time.Sleep(nextLook)
			require.ErrorContains(t, cp.Health(), "truncated or damaged")
			_, err = cp.SaveBackup(ctx)
			require.NoError(t, err)
			require.NoError(t, cp.Health())
		})
	})
}

func TestUnencryptedBackupsGetAPassphrase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newFaultyStorage(t)
		withPassphrase := func(cfg controlplane.Config, unencrypted bool) controlplane.Config {
			cfg.Backups.Passphrase, cfg.Backups.Unencrypted = "new", unencrypted
			return cfg
		}
		addSecret(t, onDisposableDisk(t, storage), 0)
		cp, err := controlplane.New(withPassphrase(onDisposableDisk(t, storage), false))
		require.NoError(t, err)
		require.ErrorContains(t, cp.Run(t.Context()), "set Backups.Unencrypted for one start")
		addSecret(t, withPassphrase(onDisposableDisk(t, storage), true), 1)

		// A control plane that keeps its disk does not wait for the next scheduled backup.
		kept := onDisposableDisk(t, newFaultyStorage(t))
		addSecret(t, kept, 0)
		during(t, withPassphrase(kept, false), func(cp *controlplane.ControlPlane) {
			time.Sleep(5 * time.Second)
			require.NoError(t, cp.Health())
		})
	})
}

func TestEveryMemberReportsTheStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage, f := newFaultyStorage(t), newFleet(t)
		f.adjust = func(_ string, cfg *controlplane.Config) {
			cfg.Backups = controlplane.BackupSchedule{Storage: storage, Unencrypted: true, Every: 10 * time.Second, Keep: 2}
		}
		f.startThree()
		for range 4 {
			time.Sleep(2 * time.Second)
			_, err := f.planes["b"].SaveBackup(t.Context())
			require.NoError(t, err)
		}
		require.Len(t, storedBackups(t, storage), 2, "backups on request are subject to retention")

		requireHealth := func(want string) {
			t.Helper()
			time.Sleep(15 * time.Second)
			for host, p := range f.planes {
				if want == "" {
					require.NoError(t, p.Health(), host)
				} else {
					require.ErrorContains(t, p.Health(), want, host)
				}
			}
		}
		storage.locked.Store(true)
		requireHealth("access denied")
		storage.full.Store(true)
		requireHealth("the bucket is full")
		requireHealth("more than it should keep")
		storage.full.Store(false)
		storage.locked.Store(false)
		requireHealth("")
		require.Len(t, storedBackups(t, storage), 2)
	})
}
