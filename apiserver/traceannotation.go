package apiserver

import (
	"context"
	"maps"

	"k8s.io/apimachinery/pkg/api/validation"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// The server owns tracing.Annotation, as it owns the generation. The whole pipeline sees the stored value, whatever the client has sent,
// so the annotation has no field manager and is never the change that a write makes. Only noteTrace replaces it, just before the store.

// keepTrace gives obj the annotation of old, which is nil for a create.
func keepTrace(obj, old kind.Instance) { setTrace(obj, traceOf(old)) }

// dropTrace removes the annotation from the configuration of an apply.
func dropTrace(configuration map[string]any) {
	metadata, _ := configuration["metadata"].(map[string]any)
	annotations, _ := metadata["annotations"].(map[string]any)
	if _, found := annotations[tracing.Annotation]; !found {
		return
	}
	delete(annotations, tracing.Annotation)
	if len(annotations) == 0 { // or the manager would own the empty map
		delete(metadata, "annotations")
	}
}

// noteTrace records the write's span in the object, if it is sampled and the write asks for work. old is nil for a create.
func (c *call) noteTrace(ctx context.Context, obj, old kind.Instance) {
	kept, sampled := traceOf(old), c.encodeTrace(ctx)
	switch {
	case sampled == "" && kept == "": // the common case, which compares nothing
	case c.req.DryRun: // a diff shows only what the client changes
	case c.req.Subresource != "" && c.req.Subresource != subScale: // a status reports on earlier work
	case old == nil || !c.kind.SameSpec(obj, old):
		kept = sampled // even an empty one, since the earlier trace has not caused this spec
	case sampled != "" && asksForWork(ctx, obj, old):
		kept = sampled
	}
	if setTrace(obj, kept) {
		c.encoded = nil
	}
}

// encodeTrace returns the annotation for this write, or "" if it gets none.
func (c *call) encodeTrace(ctx context.Context) string {
	if c.server.tracer == nil || isEvent(c.kind) || c.kind.Is(kind.Lease.Kind()) { // both are frequent, and only report
		return ""
	}
	const margin = 4 << 10 // more than the annotation is charged, so that it takes none of the quota's reserves
	if value := tracing.Encode(ctx); value != "" && c.server.quota.fits(margin) {
		return value
	}
	return ""
}

// asksForWork reports whether a write that keeps the spec begins a deletion, or is a client's edit of labels or annotations. Controllers
// keep their books there, which must not take a unit out of its trace before it has started.
func asksForWork(ctx context.Context, obj, old kind.Instance) bool {
	if obj.GetDeletionTimestamp() != nil && old.GetDeletionTimestamp() == nil {
		return true
	}
	controller, _ := origin.Of(ctx)
	same := maps.Equal(obj.GetLabels(), old.GetLabels()) && tracing.SameAnnotations(obj.GetAnnotations(), old.GetAnnotations())
	return controller == "" && !same
}

func traceOf(obj kind.Instance) string {
	if obj == nil {
		return ""
	}
	return obj.GetAnnotations()[tracing.Annotation]
}

// setTrace sets the annotation, and reports whether it has touched the object. It removes the annotation if value is empty, or the
// client's annotations leave no space for it.
func setTrace(obj kind.Instance, value string) bool {
	given := obj.GetAnnotations()
	if had, found := given[tracing.Annotation]; had == value && found == (value != "") {
		return false
	}

	annotations := make(map[string]string, len(given)+1) // the stored object may share the given map
	maps.Copy(annotations, given)
	annotations[tracing.Annotation] = value
	if value == "" || validation.ValidateAnnotationsSize(annotations) != nil {
		delete(annotations, tracing.Annotation)
	}
	obj.SetAnnotations(nilIfEmpty(annotations))
	return true
}
