package controlplane_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func TestRevocationsAndRotationsAreBackedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, storage := t.Context(), newFaultyStorage(t)
		cfg := controlplane.Config{DataDir: t.TempDir(), Backups: controlplane.BackupSchedule{Storage: storage, Unencrypted: true, Keep: 1}}
		run := func(f func(*controlplane.ControlPlane)) {
			cfg.Listener = memnet.Listen("first:6443")
			during(t, cfg, f)
		}
		look := func(uploads int, why string) []controlplane.StoredBackup {
			time.Sleep(nextLook)
			require.EqualValues(t, uploads, storage.uploads.Swap(0), why)
			return storedBackups(t, storage)
		}
		run(func(cp *controlplane.ControlPlane) {
			scheduled := look(1, "the first")[0]
			for _, user := range []string{"alice", "bob"} {
				require.NoError(t, cp.ForceRevoke(ctx, user))
				stored := look(1, "a revocation")
				require.Len(t, stored, 2)
				require.Equal(t, scheduled, stored[0])
			}
			storage.full.Store(true)
			require.NoError(t, cp.ForceRevoke(ctx, "carol"))
			require.Len(t, look(0, "the storage is full"), 2)
			require.ErrorContains(t, cp.Health(), "the bucket is full")
		})
		storage.full.Store(false)
		run(func(*controlplane.ControlPlane) { require.Len(t, look(1, "a restart does not forget it"), 2) })
		var rotated controlplane.CAStatus
		run(func(cp *controlplane.ControlPlane) {
			look(0, "nothing has changed")
			require.NoError(t, cp.ForceRevoke(ctx, "dave"))
			_, err := cp.SaveBackup(ctx)
			require.NoError(t, err)
			require.Len(t, look(1, "a regular backup is enough"), 1)
			require.NoError(t, cp.RotateCA(ctx, controlplane.CARotation{Step: "trust"}))
			rotated, err = cp.CAStatus(ctx)
			require.NoError(t, err)
			look(1, "a rotation")
		})
		cfg.DataDir, cfg.Backups.RestoreIfEmpty = t.TempDir(), true
		run(func(cp *controlplane.ControlPlane) {
			restored, err := cp.CAStatus(ctx)
			require.NoError(t, err)
			require.Equal(t, rotated, restored)
			look(1, "the first of the restored cluster")
		})
	})
}
