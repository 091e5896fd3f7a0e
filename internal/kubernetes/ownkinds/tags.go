package ownkinds

import (
	"errors"
	"slices"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/structtags"
)

// Tagged returns the kinds with their struct tags applied, and with those of their storage versions, which need not be listed. A kind
// without tags stays as it is, which saves a validation on every write. So does an invalid one, which kind.NewSet rejects.
func Tagged(kinds []*kind.Kind) ([]*kind.Kind, error) {
	var errs []error
	stored := map[schema.GroupVersionKind]*kind.Kind{}
	tagStored := func(k *kind.Kind) *kind.Kind {
		if stored[k.GroupVersionKind()] == nil {
			tagged, err := tag(k)
			stored[k.GroupVersionKind()], errs = tagged, append(errs, err)
		}
		return stored[k.GroupVersionKind()]
	}

	// A listed storage version comes first, because it takes precedence over the definition that a Hub names.
	out := slices.Clone(kinds)
	for i, k := range kinds {
		if k != nil && k.Hub == nil {
			out[i] = tagStored(k)
		}
	}
	for i, k := range kinds {
		if k != nil && k.Hub != nil && k.Hub.Kind != nil {
			version, err := tagVersion(k, tagStored(k.Hub.Kind))
			out[i], errs = version, append(errs, err)
		}
	}
	return out, errors.Join(errs...)
}

func needsTags(k *kind.Kind) bool {
	return k.New != nil && (len(structtags.Ignored(k)) > 0 || structtags.Mistaken(k))
}

func tag(k *kind.Kind) (*kind.Kind, error) {
	if !needsTags(k) {
		return k, nil
	}
	tagged, err := crd.Tagged(kind.Untyped(k))
	return tagged.Kind(), err
}

// tagVersion applies the tags of a further version of stored.
func tagVersion(k, stored *kind.Kind) (*kind.Kind, error) {
	version, hub := *k, *k.Hub
	hub.Kind, version.Hub = stored, &hub
	if !needsTags(k) {
		return &version, nil
	}

	// A version inherits only the functions that it lacks, so those of its tags would displace the storage version's.
	set, err := kind.NewSet(&version)
	if err != nil {
		return k, err
	}
	inherited := set.All()[0]
	version.Default, version.Validate, version.ValidateStatus = inherited.Default, inherited.Validate, inherited.ValidateStatus
	tagged, err := crd.Tagged(kind.Untyped(&version))
	return tagged.Kind(), err
}
