package keelson

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/storagemigration"
	"github.com/keelson-dev/keelson/store"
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
	if k == nil {
		return apiserver.Migration{}, errors.New("keelson: Migrate: the kind is nil")
	}
	if err := c.Ready(ctx); err != nil {
		return apiserver.Migration{}, err
	}
	m, err := c.migrate(ctx, k, report)
	if ctx.Err() == nil {
		err = errors.Join(err, c.reencrypt(ctx))
	}
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("keelson: Migrate: %w", err)
	}
	return m, err
}

// migrateFor is Migrate for StorageVersionMigrations.
func (c *Cluster) migrateFor(ctx context.Context, k *kind.Kind, report func(done, all int)) error {
	_, err := c.Migrate(ctx, k, func(m apiserver.Migration) { report(m.Done, m.Objects) })
	return err
}

// migrate writes the objects, again when their definition changes meanwhile.
func (c *Cluster) migrate(ctx context.Context, k *kind.Kind, report []func(apiserver.Migration)) (apiserver.Migration, error) {
	self := c.as("apiserver")
	for {
		definition, err := client.For(self, crd.Type()).Get(ctx, "", k.GroupResource().String())
		if err != nil && !apierrors.IsNotFound(err) {
			return apiserver.Migration{}, err
		}
		custom := err == nil && crd.InForce(definition)
		m, err := c.plane.server.Migrate(ctx, k, report...)
		if err != nil || !custom {
			return m, err
		}
		if same, err := crd.Migrated(ctx, self, definition); same || err != nil {
			return m, err
		}
	}
}

// reencrypt has this member's files need no key but the current one.
func (c *Cluster) reencrypt(ctx context.Context) error {
	former, err := c.plane.store.FormerKeys(ctx)
	switch {
	case errors.Is(err, store.ErrConfig): // nothing is encrypted
		return nil
	case err != nil || len(former) == 0:
		return err
	}
	return c.plane.store.Reencrypt(ctx)
}

// followMigrations has this member's files need no former key either when another member has carried out a StorageVersionMigration.
func (c *Cluster) followMigrations(ctx context.Context) error {
	client.Follow(ctx, func(ctx context.Context) error {
		view, err := client.Open(ctx, c.as("apiserver"), &client.Request{Verb: client.List, Kind: kind.StorageVersionMigration.Kind()})
		if err != nil {
			return err
		}
		defer func() { _ = view.Watcher.Close() }()
		due := slices.ContainsFunc(view.Items, storagemigration.Succeeded)
		for {
			if due {
				if err := c.reencrypt(ctx); err != nil {
					return fmt.Errorf("encrypt this control plane's files anew: %w", err)
				}
			}
			e, err := view.Watcher.Next(ctx)
			if err != nil {
				return err
			}
			due = e.Type == client.Modified && storagemigration.Succeeded(e.Object)
		}
	}, func(err error) { c.log.Warn("StorageVersionMigrations are read again", zap.Error(err)) })
	return nil
}
