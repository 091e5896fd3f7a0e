package controller

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
)

// startSpan starts the trace of a reconcile. The span is nil without ManagerConfig.TracerProvider.
func (c *Controller) startSpan(ctx context.Context, key Key, causes Causes) (context.Context, trace.Span) {
	if c.tracer == nil {
		return ctx, nil
	}
	return c.tracer.Start(ctx, "reconcile "+c.name, trace.WithNewRoot(), trace.WithAttributes( //nolint:spancheck // the caller ends it
		attribute.String("k8s.namespace.name", key.Namespace), attribute.String("keelson.object.name", key.Name), attribute.Stringer("keelson.trigger", causes)))
}
