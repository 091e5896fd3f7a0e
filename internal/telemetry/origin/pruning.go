package origin

import "context"

// The reasons of the status with which the control plane rejects a deletion of AsPruning.
const (
	ReasonHasData = "HasLastingData"
	ReasonNotYet  = "NotArchivedYet" // a later attempt may succeed
)

type pruningKey struct{}

// AsPruning marks deletions that only follow from a limit. They are no order to remove lasting data, or a result that is not archived.
// Unlike the other values, the mark also reaches a remote server.
func AsPruning(ctx context.Context) context.Context {
	return context.WithValue(ctx, pruningKey{}, true)
}

// IsPruning reports whether a context is from AsPruning.
func IsPruning(ctx context.Context) bool { return ctx.Value(pruningKey{}) != nil }
