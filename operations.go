package keelson

import (
	"context"
	"io"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

// The backup types are aliases of those in package controlplane.
type (
	BackupOptions  = controlplane.BackupOptions
	BackupInfo     = controlplane.BackupInfo
	BackupSchedule = controlplane.BackupSchedule
	BackupStorage  = controlplane.BackupStorage
	StoredBackup   = controlplane.StoredBackup
)

// VerifyBackup reads a whole backup and writes nothing; see [controlplane.VerifyBackup].
func VerifyBackup(ctx context.Context, r io.Reader, options BackupOptions) (BackupInfo, error) {
	return controlplane.VerifyBackup(ctx, r, options)
}

// Restore fills a new DataDir from a backup; see [controlplane.Restore].
func Restore(ctx context.Context, r io.Reader, dataDir string, keys store.Keyring, options BackupOptions) (BackupInfo, error) {
	return controlplane.Restore(ctx, r, dataDir, keys, options)
}

// Recover creates a new cluster from the DataDir of a surviving member, or from a copy of a DataDir; see [controlplane.Recover].
func Recover(ctx context.Context, dataDir string, keys store.Keyring) (BackupInfo, error) {
	return controlplane.Recover(ctx, dataDir, keys)
}

// migrateFor is Migrate for StorageVersionMigrations.
func (c *Cluster) migrateFor(ctx context.Context, k *kind.Kind, report func(done, all int)) error {
	_, err := c.Migrate(ctx, k, func(m apiserver.Migration) { report(m.Done, m.Objects) })
	return err
}

// rewrite migrates a kind's objects. It starts over if their CRD changes meanwhile.
func (c *Cluster) rewrite(ctx context.Context, k *kind.Kind, report ...func(apiserver.Migration)) (apiserver.Migration, error) {
	self := coreOf(c).As("apiserver")
	for {
		definition, err := client.For(self, crd.Type()).Get(ctx, "", k.GroupResource().String())
		if err != nil && !apierrors.IsNotFound(err) {
			return apiserver.Migration{}, err
		}
		custom := err == nil && crd.InForce(definition)
		m, err := coreOf(c).Server.Migrate(ctx, k, report...)
		if err != nil || !custom {
			return m, err
		}
		if same, err := crd.Migrated(ctx, self, definition); same || err != nil {
			return m, err
		}
	}
}
