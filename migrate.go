package keelson

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Migrate rewrites all objects of a kind, given in any of its versions, in the current storage version. Once it returns
// nil, earlier versions can be dropped: the application's next release need not define them, and a CRD no longer lists
// them in status.storedVersions.
//
//	_, err := cluster.Migrate(ctx, squads.Kind())
//
// The next call resumes an interrupted migration, also after a restart or on another control plane. The report functions
// are called repeatedly with the progress, which includes earlier calls. Objects that cannot be read are left in place
// and named in the error, after all others have been written. A call with nothing to do is cheap enough to make at every
// start. See [apiserver.Server.Migrate] for the effect on objects and concurrent writers. All control planes must
// already run the release that stores the new version.
//
// Migrate also re-encrypts this control plane's files, for all kinds, if they need a key other than the current one
// ([store.Store.Reencrypt]). Other control planes have their own files and keys, so call it on each.
//
// A StorageVersionMigration object does the same from kubectl. When it succeeds, the other control planes re-encrypt
// their files automatically; [store.Store.FormerKeys] reports the keys that each still needs.
func (c *Cluster) Migrate(ctx context.Context, k *kind.Kind, report ...func(apiserver.Migration)) (apiserver.Migration, error) {
	return c.core.Migrate(ctx, k, func() (apiserver.Migration, error) { return c.rewrite(ctx, k, report) })
}

// migrateFor is Migrate for StorageVersionMigrations.
func (c *Cluster) migrateFor(ctx context.Context, k *kind.Kind, report func(done, all int)) error {
	_, err := c.Migrate(ctx, k, func(m apiserver.Migration) { report(m.Done, m.Objects) })
	return err
}

// rewrite migrates a kind's objects. It starts over if their CRD changes meanwhile.
func (c *Cluster) rewrite(ctx context.Context, k *kind.Kind, report []func(apiserver.Migration)) (apiserver.Migration, error) {
	self := c.core.As("apiserver")
	for {
		definition, err := client.For(self, crd.Type()).Get(ctx, "", k.GroupResource().String())
		if err != nil && !apierrors.IsNotFound(err) {
			return apiserver.Migration{}, err
		}
		custom := err == nil && crd.InForce(definition)
		m, err := c.core.Server.Migrate(ctx, k, report...)
		if err != nil || !custom {
			return m, err
		}
		if same, err := crd.Migrated(ctx, self, definition); same || err != nil {
			return m, err
		}
	}
}
