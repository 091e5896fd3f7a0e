package controller

import (
	"context"

	"go.opentelemetry.io/otel/trace"

	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// startSpan starts the trace of a reconcile. The span is nil without ManagerConfig.TracerProvider.
func (c *Controller) startSpan(ctx context.Context, key Key, causes Causes) (context.Context, trace.Span) {
	if c.tracer == nil {
		return ctx, nil
	}
	return c.tracer.Start(ctx, "reconcile "+c.name, trace.WithNewRoot(), trace.WithAttributes( //nolint:spancheck // the caller ends it
		tracing.String("k8s.namespace.name", key.Namespace), tracing.String("keelson.object.name", key.Name),
		tracing.String("keelson.trigger", causes.String())))
}
