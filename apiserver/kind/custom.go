package kind

import (
	"context"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// Custom is the behavior that sets a version of a CRD apart from other kinds. Package crd sets it; of the functions, only SchemaCost is optional.
//
// Such a version inherits nothing from the storage version. An object is defaulted when it is written and when it is decoded
// from storage, but not after it is converted. Server-side apply fails if a field manager used a version that was removed.
type Custom struct {
	// Convert converts an object from any version of the CRD to another, without pruning it. It does not modify obj.
	Convert func(ctx context.Context, obj Instance, to *Kind) (Instance, error)

	// Malformed returns an error if an object cannot be decoded from a request. Prune repairs a stored object instead.
	Malformed func(obj Instance) error

	// SchemaCost estimates the memory, in bytes, that the schema adds to a write of obj, as with defaults. Nil means none.
	SchemaCost func(obj Instance) int64

	// Ratcheted returns warnings about what the validation of an update, which found errs, has ignored in unchanged values.
	Ratcheted func(obj, old Instance, errs field.ErrorList) []string

	// Unscaled returns the path of the replica count if the version has a scale subresource and obj lacks that field. It
	// returns an error if a field of the Scale has the wrong type, as it may after a write to another version.
	Unscaled func(obj Instance) (string, error)

	// Unlisted leaves the version out of discovery and OpenAPI, although it is served: the CRD has its names but is not established.
	Unlisted bool
}
