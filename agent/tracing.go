package agent

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// startSpan starts the span of a step for a version of the unit, such as "prepare jobs". It is nil without Config.TracerProvider.
// The first start belongs to the trace of the unit's write however long it has waited. Later ones could follow without end.
func (b *binding) startSpan(ctx context.Context, step string, unit kind.Instance, first bool) (context.Context, trace.Span) {
	if b.tracer == nil {
		return ctx, nil
	}
	write := tracing.Decode(unit.GetAnnotations()[tracing.Annotation])
	return write.Follow(ctx, b.tracer, step+" "+b.kind.Plural, first || write.Recent(), b.spanAttributes(b.status(unit)))
}

// traceRun returns the context of a run, and a function that ends its span.
func (b *binding) traceRun(a *attempt) (context.Context, func(*outcome)) {
	// A span is exported when it ends, and a run may never end. This one shows in the trace that it has begun.
	first := b.status(a.unit).Starts == 1 && !a.adopted && !a.offline
	ctx, start := b.startSpan(b.wanted, "start", a.unit, first)
	if start == nil {
		return ctx, func(*outcome) {}
	}
	ctx, span := b.tracer.Start(ctx, "run "+b.kind.Plural, b.spanAttributes(b.status(a.unit))) //nolint:spancheck // the result ends it
	start.End()

	return ctx, func(result *outcome) { //nolint:spancheck // the same
		var err error
		if result.Phase == Failed {
			err = errors.New(result.Message)
		}
		span.SetAttributes(tracing.String("keelson.unit.phase", string(result.Phase)), tracing.String("keelson.unit.reason", result.Reason))
		tracing.End(span, err)
	}
}

func (b *binding) spanAttributes(status *UnitStatus) trace.SpanStartOption {
	return trace.WithAttributes(
		tracing.String("k8s.namespace.name", b.key.Namespace), tracing.String("keelson.object.name", b.key.Name),
		tracing.String("keelson.agent.name", b.link.id.Name), attribute.Int("keelson.unit.starts", int(status.Starts)))
}

// logScope is the logctx.Scope of the runner's functions.
func (b *binding) logScope() (*zap.Logger, []string) { return b.log, []string{b.kind.Singular} }
