package controlplane_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/controlplane/backuptest"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

func TestBackupDir(t *testing.T) {
	backuptest.Run(t, func(t *testing.T) controlplane.BackupStorage {
		return controlplane.BackupDir(filepath.Join(t.TempDir(), "new"))
	})
	for _, name := range []string{"", ".", "../x", "a/b", "/etc/hosts"} {
		_, err := controlplane.BackupDir(t.TempDir()).Open(t.Context(), name)
		require.ErrorContains(t, err, "is not that of a file")
	}
}

// faultyStorage is a directory that can be unreachable, or stall or be slow in transfers.
type faultyStorage struct {
	controlplane.BackupStorage
	down, stalled atomic.Bool
	full, locked  atomic.Bool // it rejects uploads, or deletions
	uploads       atomic.Int32
	bytePause     time.Duration // for each of the first bytes of an upload
}

func newFaultyStorage(t *testing.T) *faultyStorage {
	return &faultyStorage{BackupStorage: controlplane.BackupDir(t.TempDir())}
}

func (s *faultyStorage) List(ctx context.Context) (map[string]int64, error) {
	if s.down.Load() {
		return nil, errors.New("no route to host")
	}
	return s.BackupStorage.List(ctx)
}

func (s *faultyStorage) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if s.stalled.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.BackupStorage.Open(ctx, name)
}

func (s *faultyStorage) Put(ctx context.Context, name string, content io.Reader) error {
	if s.stalled.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	if s.full.Load() {
		return errors.New("the bucket is full")
	}
	s.uploads.Add(1)
	var head strings.Builder
	for range 5 {
		time.Sleep(s.bytePause)
		if _, err := io.CopyN(&head, content, 1); err != nil {
			return err
		}
	}
	return s.BackupStorage.Put(ctx, name, io.MultiReader(strings.NewReader(head.String()), content))
}

func (s *faultyStorage) Delete(ctx context.Context, name string) error {
	if s.locked.Load() {
		return errors.New("access denied")
	}
	return s.BackupStorage.Delete(ctx, name)
}

func storedBackups(t *testing.T, storage controlplane.BackupStorage) []controlplane.StoredBackup {
	t.Helper()
	synctest.Wait()
	all, err := controlplane.ListBackups(t.Context(), storage)
	require.NoError(t, err)
	return all
}

func TestBackupsSurviveFaultsOfTheStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newFaultyStorage(t)
		require.NoError(t, storage.Put(t.Context(), "notes.txt", strings.NewReader("not a backup")))
		cfg := controlplane.Config{Backups: controlplane.BackupSchedule{Storage: storage, Unencrypted: true, Every: time.Hour, Keep: 1}}
		during(t, cfg, func(cp *controlplane.ControlPlane) {
			first := storedBackups(t, storage)
			require.Len(t, first, 1)

			storage.down.Store(true)
			time.Sleep(2*time.Minute + time.Second)
			require.ErrorContains(t, cp.Health(), "no route to host")
			_, err := cp.SaveBackup(t.Context())
			require.ErrorContains(t, err, "no route to host")

			storage.down.Store(false)
			storage.stalled.Store(true)
			time.Sleep(70 * time.Minute)
			require.ErrorContains(t, cp.Health(), "no progress for 10m")
			require.Equal(t, first, storedBackups(t, storage), "a failed backup deletes none")

			storage.stalled.Store(false)
			time.Sleep(15 * time.Minute)
			require.NoError(t, cp.Health())
			second := storedBackups(t, storage)
			require.Len(t, second, 1)
			require.NotEqual(t, first, second)

			storage.bytePause = 9 * time.Minute
			saved, err := cp.SaveBackup(t.Context())
			require.NoError(t, err, "a slow upload is not a stalled one")
			storage.bytePause = 0
			require.Equal(t, []controlplane.StoredBackup{saved}, storedBackups(t, storage))
		})
		sizes, err := storage.List(t.Context())
		require.NoError(t, err)
		require.Contains(t, sizes, "notes.txt")
	})
}

func TestRestoreIfEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newFaultyStorage(t)
		onNewMachine := func() controlplane.Config {
			backups := controlplane.BackupSchedule{Storage: storage, Unencrypted: true, Keep: 1, RestoreIfEmpty: true}
			return controlplane.Config{DataDir: filepath.Join(t.TempDir(), "data"), Backups: backups}
		}
		requireSecrets := func(cp *controlplane.ControlPlane, want int) {
			t.Helper()
			page, err := client.For(cp.Client(), kind.Secret).List(t.Context())
			require.NoError(t, err)
			require.Len(t, page.Items, want)
		}
		saveSecret := func(cp *controlplane.ControlPlane, name string) controlplane.StoredBackup {
			t.Helper()
			synctest.Wait()
			time.Sleep(time.Second) // for the scheduled backup of a new cluster
			synctest.Wait()
			putSecret(t, cp, name, nil)
			saved, err := cp.SaveBackup(t.Context())
			require.NoError(t, err)
			return saved
		}
		requireNoStart := func(cfg controlplane.Config, want string) {
			t.Helper()
			cp, err := controlplane.New(cfg)
			require.NoError(t, err)
			require.ErrorContains(t, cp.Run(t.Context()), want)
			entries, err := os.ReadDir(cfg.DataDir)
			require.NoError(t, err)
			require.Empty(t, entries, "the next start would take it for a cluster")
		}

		cfg := onNewMachine()
		requireNoStart(cfg, "set Backups.FirstStart")
		cfg.Backups.FirstStart = true
		storage.down.Store(true)
		requireNoStart(cfg, "no route to host")
		storage.down.Store(false)
		cfg.Listener = memnet.Listen("first:6443")
		var original, last controlplane.StoredBackup
		during(t, cfg, func(cp *controlplane.ControlPlane) {
			original = saveSecret(cp, "a")
			putSecret(t, cp, "not-in-a-backup", nil)
			_, err := cp.MemberToken(t.Context(), time.Hour)
			require.ErrorContains(t, err, "RestoreIfEmpty cannot be a member")
			storage.down.Store(true) // so there is no last backup
		})
		cfg.Listener = nil
		during(t, cfg, func(cp *controlplane.ControlPlane) { requireSecrets(cp, 2) }) // its own data, and without the storage
		storage.down.Store(false)

		cfg = onNewMachine()
		cfg.Backups.FirstStart = true // does not prevent a restore
		during(t, cfg, func(cp *controlplane.ControlPlane) {
			requireSecrets(cp, 1)
			saveSecret(cp, "b")
		})

		cfg = onNewMachine() // on which a crash interrupted the first attempt
		require.NoError(t, os.MkdirAll(filepath.Join(cfg.DataDir, "restoring", "store"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(cfg.DataDir, "keys"), nil, 0o600))
		during(t, cfg, func(cp *controlplane.ControlPlane) {
			requireSecrets(cp, 2)
			last = saveSecret(cp, "c")
			storage.down.Store(true)
		})
		storage.down.Store(false)
		require.Contains(t, storedBackups(t, storage), original, "retention leaves the backups from before a restore")

		cfg = onNewMachine()
		cfg.Backups.FirstStart = true // excuses none of these
		storage.stalled.Store(true)
		requireNoStart(cfg, "no progress")
		storage.stalled.Store(false)
		withFile := func(at time.Time, cluster, want string) {
			t.Helper()
			name := "keelson-" + at.UTC().Format("20060102T150405Z") + "-" + cluster + ".backup"
			require.NoError(t, storage.Put(t.Context(), name, strings.NewReader("rubbish")))
			requireNoStart(cfg, want)
			require.NoError(t, storage.Delete(t.Context(), name))
		}
		withFile(time.Now(), last.Cluster, "damaged")
		withFile(time.Now().Add(time.Hour), last.Cluster, "correct the clock")
		withFile(time.Now(), original.Cluster, "ran at the same time")
		withFile(last.Time, "0000000000000000", "ran at the same time")
		withFile(original.Time.Add(-time.Hour), "0000000000000000", "descend from: 0000000000000000 (newest: keelson-")

		var stranger controlplane.StoredBackup // newer than all the others
		backups := controlplane.BackupSchedule{Storage: storage, Unencrypted: true}
		during(t, controlplane.Config{Backups: backups}, func(cp *controlplane.ControlPlane) {
			stranger = saveSecret(cp, "x")
		})
		requireNoStart(cfg, "of the cluster "+stranger.Cluster)
		requireNoStart(cfg, last.Cluster+" (newest: "+last.Name+")")
		for _, b := range storedBackups(t, storage) {
			if b.Cluster == stranger.Cluster {
				require.NoError(t, storage.Delete(t.Context(), b.Name))
			}
		}

		byName := onNewMachine() // also continues the lineage
		content, err := storage.Open(t.Context(), last.Name)
		require.NoError(t, err)
		defer content.Close()
		_, err = controlplane.Restore(t.Context(), content, byName.DataDir, nil, controlplane.BackupOptions{})
		require.NoError(t, err)
		during(t, byName, func(cp *controlplane.ControlPlane) { saveSecret(cp, "d") })
		during(t, cfg, func(cp *controlplane.ControlPlane) { requireSecrets(cp, 4) })
	})
}

func TestBackupStorageIsChecked(t *testing.T) {
	restoring := controlplane.BackupSchedule{Dir: "b", RestoreIfEmpty: true}
	for _, tc := range []struct {
		want string
		cfg  controlplane.Config
	}{
		{"both set", controlplane.Config{Backups: controlplane.BackupSchedule{Dir: "b", Storage: controlplane.BackupDir("b")}}},
		{"needs a Passphrase", controlplane.Config{Backups: controlplane.BackupSchedule{Storage: newFaultyStorage(t)}}},
		{"both set", controlplane.Config{Backups: controlplane.BackupSchedule{Dir: "b", Passphrase: "p", Unencrypted: true}}},
		{"or a Storage", controlplane.Config{DataDir: "d", Backups: controlplane.BackupSchedule{RestoreIfEmpty: true}}},
		{"without RestoreIfEmpty", controlplane.Config{Backups: controlplane.BackupSchedule{Dir: "b", FirstStart: true}}},
		{"without RestoreIfEmpty", controlplane.Config{Backups: controlplane.BackupSchedule{Dir: "b", IgnoreNewerBackups: true}}},
		{"needs a DataDir", controlplane.Config{Backups: restoring}},
		{"single control plane", controlplane.Config{Backups: restoring, DataDir: "d", Listen: ":0", Join: controlplane.JoinConfig{Name: "m"}}},
		{"single control plane", controlplane.Config{
			Backups: restoring, DataDir: "d", Member: &controlplane.MemberConfig{Name: "m", Peers: []store.Peer{{Name: "m", Addr: "m:1"}}},
		}},
	} {
		_, err := controlplane.New(tc.cfg)
		require.ErrorContains(t, err, tc.want)
	}
	during(t, controlplane.Config{}, func(cp *controlplane.ControlPlane) {
		_, err := cp.SaveBackup(t.Context())
		require.ErrorContains(t, err, "set Dir or Storage")
	})
}

func TestOnlyTheLeaderUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newFaultyStorage(t)
		storage.bytePause = 5 * time.Second // long enough for every member to find a backup due
		f := newFleet(t)
		f.adjust = func(_ string, cfg *controlplane.Config) {
			cfg.Backups = controlplane.BackupSchedule{Storage: storage, Unencrypted: true, Every: time.Minute}
		}
		f.startThree()
		time.Sleep(50 * time.Second)
		storage.uploads.Store(0)
		time.Sleep(50 * time.Second)
		require.EqualValues(t, 1, storage.uploads.Load())
		require.Len(t, storedBackups(t, storage), 2)

		f.kill(first)
		time.Sleep(time.Minute)
		require.EqualValues(t, 2, storage.uploads.Load())
		require.Len(t, storedBackups(t, storage), 3, "the next leader continues")
	})
}
