package crd

import (
	"context"
	"errors"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/client"
)

var errChanged = errors.New("the definition has changed")

// Migrated removes every version except the storage version from a CRD's status.storedVersions. Call it after all
// objects have been rewritten in the storage version, passing the CRD as it was when the migration started. If the CRD
// has changed since then, objects may have been stored in another version, so Migrated changes nothing and returns
// false.
func Migrated(ctx context.Context, c client.Client, before *CustomResourceDefinition) (bool, error) {
	_, err := client.For(c, Type()).MutateStatus(ctx, "", before.Name, func(now *CustomResourceDefinition) error {
		if now.UID != before.UID || now.Generation != before.Generation {
			return errChanged
		}
		if v := now.Spec.storage(); v != nil && !slices.Equal(now.Status.StoredVersions, []string{v.Name}) {
			now.Status.StoredVersions = []string{v.Name}
		}
		return nil
	}, client.ManagedBy(manager))
	if errors.Is(err, errChanged) {
		return false, nil
	}
	return err == nil, err
}
