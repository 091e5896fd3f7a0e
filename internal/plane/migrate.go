package plane

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/storagemigration"
	"github.com/keelson-dev/keelson/store"
)

// Migrate checks k, waits until the control plane is ready, rewrites the objects and re-encrypts this member's files.
func (c *Core) Migrate(ctx context.Context, k *kind.Kind, report ...func(apiserver.Migration)) (apiserver.Migration, error) {
	if k == nil {
		return apiserver.Migration{}, errors.New("keelson: Migrate: the kind is nil")
	}
	if err := c.Ready(ctx); err != nil {
		return apiserver.Migration{}, err
	}

	rewrite := c.variant.Rewrite
	if rewrite == nil {
		rewrite = c.Server.Migrate
	}
	m, err := rewrite(ctx, k, report...)
	if ctx.Err() == nil {
		err = errors.Join(err, c.reencrypt(ctx))
	}
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("keelson: Migrate: %w", err)
	}
	return m, err
}

// reencrypt rewrites this member's files if they need a key other than the current one.
func (c *Core) reencrypt(ctx context.Context) error {
	former, err := c.Store.FormerKeys(ctx)
	switch {
	case errors.Is(err, store.ErrConfig): // nothing is encrypted
		return nil
	case err != nil || len(former) == 0:
		return err
	}
	return c.Store.Reencrypt(ctx)
}

// followMigrations re-encrypts this member's files when another member has completed a StorageVersionMigration.
func (c *Core) followMigrations(ctx context.Context) error {
	select {
	case <-c.replicated:
	case <-ctx.Done():
		return nil
	}
	client.Follow(ctx, func(ctx context.Context) error {
		view, err := client.Open(ctx, c.As("apiserver"), &client.Request{Verb: client.List, Kind: kind.StorageVersionMigration.Kind()})
		if err != nil {
			return err
		}
		defer func() { _ = view.Watcher.Close() }()
		due := slices.ContainsFunc(view.Items, storagemigration.Succeeded)
		for {
			if due {
				if err := c.reencrypt(ctx); err != nil {
					return fmt.Errorf("re-encrypt this control plane's files: %w", err)
				}
			}
			e, err := view.Watcher.Next(ctx)
			if err != nil {
				return err
			}
			due = e.Type == client.Modified && storagemigration.Succeeded(e.Object)
		}
	}, func(err error) { c.log.Warn("cannot follow StorageVersionMigrations; retrying", zap.Error(err)) })
	return nil
}
