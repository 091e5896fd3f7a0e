package keelson

import (
	"context"
	"io"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/store"
)

// MemberToken creates a token with which other control planes can join for the given time; see Config.Join and
// [controlplane.ControlPlane.MemberToken]. It fails for a cluster with the embedded network.
func (c *Cluster) MemberToken(ctx context.Context, valid time.Duration) (string, error) {
	return coreOf(c).MemberToken(ctx, valid)
}

// MemberTokenExpiry returns when a token from MemberToken expires, or the zero time if it is unknown, revoked or has expired.
func (c *Cluster) MemberTokenExpiry(ctx context.Context, token string) (time.Time, error) {
	return coreOf(c).MemberTokenExpiry(ctx, token)
}

// RevokeMemberTokens invalidates all tokens that MemberToken has returned.
func (c *Cluster) RevokeMemberTokens(ctx context.Context) error {
	return coreOf(c).RevokeMemberTokens(ctx)
}

// Problems returns the current problems and the recently resolved ones; see [controlplane.ControlPlane.Problems].
func (c *Cluster) Problems(ctx context.Context) (current, ended []controlplane.Problem, _ error) {
	now, before, err := coreOf(c).Problems(ctx)
	for _, p := range now {
		current = append(current, controlplane.Problem(p))
	}
	for _, p := range before {
		ended = append(ended, controlplane.Problem(p))
	}
	return current, ended, err
}

// Members returns the current state of all control planes; see [controlplane.ControlPlane.Members].
func (c *Cluster) Members(ctx context.Context) ([]controlplane.Member, error) {
	found, err := coreOf(c).Members(ctx)
	var all []controlplane.Member
	for _, m := range found {
		all = append(all, controlplane.Member(m))
	}
	return all, err
}

// CheckStop returns nil if the cluster keeps its quorum when a member stops, and otherwise the reason.
func (c *Cluster) CheckStop(ctx context.Context, name string) error {
	return coreOf(c).CheckStop(ctx, name)
}

// RemoveMember permanently removes a control plane, unless that would cost the quorum; see [controlplane.ControlPlane.RemoveMember].
func (c *Cluster) RemoveMember(ctx context.Context, name string) error {
	return coreOf(c).RemoveMember(ctx, name)
}

// The backup types are aliases of those in package controlplane.
type (
	BackupOptions  = controlplane.BackupOptions
	BackupInfo     = controlplane.BackupInfo
	BackupSchedule = controlplane.BackupSchedule
	BackupStorage  = controlplane.BackupStorage
	StoredBackup   = controlplane.StoredBackup
)

// Backup writes a consistent backup of the running cluster; see [controlplane.ControlPlane.Backup].
func (c *Cluster) Backup(ctx context.Context, w io.Writer, options BackupOptions) error {
	return coreOf(c).Backup(ctx, w, backup.Options(options))
}

// SaveBackup takes a backup now, into the storage of Config.Backups; see [controlplane.ControlPlane.SaveBackup].
func (c *Cluster) SaveBackup(ctx context.Context) (StoredBackup, error) {
	b, err := coreOf(c).SaveBackup(ctx)
	return StoredBackup(b), coreOf(c).Wording().Error(err)
}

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

// Migrate rewrites all objects of a kind, given in any of its versions, in the current storage version. Once it returns
// nil, earlier versions can be dropped: the application's next release need not define them, and a CRD no longer lists
// them in status.storedVersions.
//
//	_, err := cluster.Migrate(ctx, squads.Kind())
//
// The next call resumes an interrupted migration, also after a restart or on another control plane. The report functions
// are called repeatedly with the progress, which includes earlier calls. Objects that cannot be read are left in place
// and named in the error, after all others have been written. A call with nothing to do is cheap enough to make at every
// start. See [apiserver.Server.Migrate] for the effect on objects and concurrent writers.
//
// Migrate first waits until every member has the same storage version, which lasts to the end of a rolling upgrade. So do
// not make your own readiness depend on it.
//
// Migrate also re-encrypts this control plane's files, for all kinds, if they need a key other than the current one
// ([store.Store.Reencrypt]). Other control planes have their own files and keys, so call it on each.
//
// A StorageVersionMigration object does the same from kubectl. When it succeeds, the other control planes re-encrypt
// their files automatically; [store.Store.FormerKeys] reports the keys that each still needs.
func (c *Cluster) Migrate(ctx context.Context, k *kind.Kind, report ...func(apiserver.Migration)) (apiserver.Migration, error) {
	return coreOf(c).Migrate(ctx, k, func() (apiserver.Migration, error) { return c.rewrite(ctx, k, report) })
}

// migrateFor is Migrate for StorageVersionMigrations.
func (c *Cluster) migrateFor(ctx context.Context, k *kind.Kind, report func(done, all int)) error {
	_, err := c.Migrate(ctx, k, func(m apiserver.Migration) { report(m.Done, m.Objects) })
	return err
}

// rewrite migrates a kind's objects. It starts over if their CRD changes meanwhile.
func (c *Cluster) rewrite(ctx context.Context, k *kind.Kind, report []func(apiserver.Migration)) (apiserver.Migration, error) {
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
